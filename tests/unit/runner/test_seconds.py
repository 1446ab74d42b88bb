"""What a run measures, and how it gets into the table."""

from __future__ import annotations

from types import SimpleNamespace

from tests.runner import seconds


def test_a_file_has_its_seconds_without_the_shared_lab_and_none_after_a_failure():
    watch = seconds.Stopwatch()
    lines = []
    watch.shared_s = 100.0
    for name, duration, failed in (("a", 104.0, False), ("a", 6.0, False), ("b", 50.0, True), ("c", 1.0, False)):
        watch.pytest_runtest_logreport(SimpleNamespace(nodeid=f"tests/{name}.py::t", duration=duration, failed=failed))
    watch.pytest_terminal_summary(SimpleNamespace(write_line=lines.append), SimpleNamespace(option=None))
    assert seconds.format_measured([*lines, "3 passed\ntook 5 s: tests/a.py\n"]) == "15 tests/a.py\n"


def test_the_last_measurement_takes_the_place_of_an_estimate_and_a_deleted_file_goes():
    table = "# words\n~60 tests/\n~300 tests/seed.py\n5 tests/deleted.py\n"
    renewed = seconds.renew(table, "9 tests/seed.py\n4 tests/conftest.py\n7 tests/seed.py\n")
    assert renewed == "# words\n~60 tests/\n4 tests/conftest.py\n7 tests/seed.py\n"
