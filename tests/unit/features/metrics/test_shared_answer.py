"""One answer for all who ask, made once at a time."""

from __future__ import annotations

import threading

from kvmha.features.metrics.shared_answer import FRESH_S, SharedAnswer
from kvmha.host import Host
from tests.fakes import FakeHost


def test_an_answer_serves_all_who_ask_within_some_seconds():
    host = FakeHost()
    made = []
    shared = SharedAnswer(host, lambda: made.append(1) or len(made))
    assert [shared(), shared()] == [1, 1]
    host.sleep(FRESH_S)
    assert shared() == 2


def test_who_asks_meanwhile_waits_for_the_answer_under_way():
    begun = threading.Event()
    release = threading.Event()
    made = []

    def make():
        begun.set()
        release.wait(20)
        made.append(1)
        return len(made)

    shared = SharedAnswer(Host(), make)
    answers = []
    threads = [threading.Thread(target=lambda: answers.append(shared())) for _ in range(3)]
    for thread in threads:
        thread.start()
    assert begun.wait(20)
    release.set()
    for thread in threads:
        thread.join(20)
    assert answers == [1, 1, 1]
