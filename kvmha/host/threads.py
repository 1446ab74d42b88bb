"""The methods of Host that make calls in threads, which are given up when they hang."""

from __future__ import annotations

import _thread

from kvmha.host import CommandTimeout

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from typing import Any, TypeVar

    from kvmha.host import Host

    T = TypeVar("T")


def call_with_timeout(host: Host, call: Callable[[], T], *, what: str, timeout: float) -> T:
    """Return what a call into a foreign library returns, or give it up after ``timeout`` seconds.

    The call runs in a thread that is abandoned when it hangs: a C library waiting for a stopped daemon cannot be
    interrupted from outside. The agent's main() therefore leaves by os._exit.
    """
    result = host.call_in_parallel([call], what=what, timeout=timeout)[0]
    if isinstance(result, BaseException):
        raise result
    return result


def call_in_parallel(
    host: Host, calls: Sequence[Callable[[], T]], *, what: str, timeout: float
) -> list[T | BaseException]:
    """Make several such calls at one time; return for each what it returned or raised, or CommandTimeout."""
    until = host.now() + timeout
    results: list[T | BaseException] = [
        CommandTimeout((what,), f"did not answer within {timeout:.1f} s") for _ in calls
    ]
    locks = []

    def body(index: int, call: Callable[[], T], done: Any) -> None:
        try:
            results[index] = call()
        except BaseException as error:  # handed over to the caller's thread, whatever it is
            results[index] = error
        finally:
            done.release()

    for index, call in enumerate(calls):
        done = _thread.allocate_lock()
        done.acquire()
        locks.append(done)
        _thread.start_new_thread(body, (index, call, done))
    for done in locks:
        done.acquire(timeout=max(until - host.now(), 0.001))
    # A copy, because what was given up may still end.
    return list(results)


def call_watched(
    host: Host, call: Callable[[], T], watch: Callable[[], object], *, interval: float, what: str, timeout: float
) -> T:
    """Make such a call, and meanwhile another one here, again and again, with that many seconds between."""
    until = host.now() + timeout
    results: list[T | BaseException] = []
    done = _thread.allocate_lock()
    done.acquire()

    def body() -> None:
        try:
            results.append(call())
        except BaseException as error:  # handed over to the caller's thread, whatever it is
            results.append(error)
        finally:
            done.release()

    _thread.start_new_thread(body, ())
    while not done.acquire(timeout=max(min(interval, until - host.now()), 0.001)):
        if host.now() >= until:
            raise CommandTimeout((what,), f"did not answer within {timeout:.1f} s")
        watch()
    if isinstance(results[0], BaseException):
        raise results[0]
    return results[0]


def call_aside(_host: Host, call: Callable[[], object]) -> None:
    """Make a call in a thread that nobody waits for; not at all if the machine has no thread to spare."""
    try:
        _thread.start_new_thread(call, ())
    except RuntimeError:
        pass
