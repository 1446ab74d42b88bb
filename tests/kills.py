"""A kill of a command within the test's own process: for real tools and scripted hosts. The simulation has its own."""

from __future__ import annotations


class Killed(BaseException):
    """Stands for SIGKILL. No handler of the product catches it, but its ``finally`` runs."""


def first_of(*words):
    """Return what names the step of a call by the first of these words among its arguments."""
    return lambda arguments: next((word for word in words if word in arguments), "")


def after_steps(monkeypatch, watched, work, act):
    """Do some work, and call ``act`` with the name of each step after it; tell whether that has raised Killed.

    ``watched`` has an owner, the name of its function, and what names the step of a call; without a name it is none.
    After the kill none of these functions does anything, so the command cannot clean up.
    """
    is_dead = []
    is_acting = []

    def watch(call, name_step):
        def watching(*arguments, **more):
            if is_dead:
                raise Killed
            answer = call(*arguments, **more)
            step = name_step(arguments)
            if step and not is_acting:
                is_acting.append(step)
                try:
                    act(step)
                except Killed:
                    is_dead.append(step)
                    raise
                finally:
                    is_acting.clear()
            return answer

        return watching

    with monkeypatch.context() as patch:
        for owner, name, name_step in watched:
            patch.setattr(owner, name, watch(getattr(owner, name), name_step))
        try:
            work()
        except Killed:
            return True
    return False


def kill_at(wanted):
    """Return the ``act`` that kills after a step, given by its name or by its number from 1."""
    steps = []

    def act(step):
        steps.append(step)
        if wanted in (step, len(steps)):
            raise Killed

    return act
