"""Read the list of safety guards, guards.yaml, and remove a guard from a file's text."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

import yaml

LIST = Path(__file__).with_name("guards.yaml")
CHECKOUT = LIST.resolve().parents[2]


@dataclass(frozen=True)
class Guard:
    """A piece of the product that prevents a harm; guards.yaml says what the fields mean."""

    name: str
    harm: str
    file: str
    text: str
    tests: list[str]
    instead: str = ""

    @property
    def path(self) -> str:
        """Its file, from the top of a checkout."""
        return f"kvmha/{self.file}"

    @property
    def test_ids(self) -> list[str]:
        """Its tests, as pytest names them."""
        return [f"tests/{test}" for test in self.tests]

    def remove_from(self, source: str) -> str:
        """Return a file's source without the guard. Raises ValueError unless that is a valid and different program."""
        if (count := source.count(self.text)) != 1:
            raise ValueError(f"{self.path} has its text {count} times (expected once: {self.text})")
        if self.instead == self.text:
            raise ValueError("its text is replaced by itself")
        changed = source.replace(self.text, self.instead)
        if not self.file.endswith(".py"):
            return changed
        try:
            compile(changed, self.path, "exec")
        except SyntaxError as error:
            raise ValueError(f"{self.path} does not compile without it: {error}") from None
        return changed


def read_guards(path: Path = LIST) -> list[Guard]:
    """Return the guards in the order of the list."""
    return [Guard(name=name, **fields) for name, fields in yaml.safe_load(path.read_text()).items()]
