"""What a command of a script is called with. Bytes that are not UTF-8 travel in texts as surrogates."""

from __future__ import annotations

import dataclasses
import os

from tests.sim.programs import NotPlayed


def encode(text):
    return text.encode("utf-8", "surrogateescape")


def decode(content):
    return content.decode("utf-8", "surrogateescape")


def read_text(path):
    with open(path, "rb") as file:
        return decode(file.read())


def write_text(path, text, flags, mode=0o644):
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | flags, mode)
    try:
        if text:
            os.write(descriptor, encode(text))
    finally:
        os.close(descriptor)


class FileWriter:
    """A file to which a stream is redirected."""

    def __init__(self, path, umask, *, appends):
        self.path = path
        write_text(path, "", 0 if appends else os.O_TRUNC, 0o666 & ~umask)

    def write(self, text):
        if text:
            write_text(self.path, text, os.O_APPEND)


@dataclasses.dataclass
class Call:
    argv: list
    input: object
    output: object
    errors: object
    env: dict
    folder: str = "/"
    umask: int = 0o022

    def path(self, name):
        return os.path.join(self.folder, name)

    def read(self, name="-"):
        return self.input.read() if name == "-" else "" if name == "/dev/null" else read_text(self.path(name))

    def parse_options(self, known=""):
        """Return the options by their first names, and the operands.

        ``known`` is like ``"n,lines= q"``: the names of each option, and ``=`` for one that has a value.
        """
        names = {name: entry for entry in known.split() for name in entry.rstrip("=").split(",")}
        options = {}
        operands = []
        words = list(self.argv[1:])
        while words:
            word = words.pop(0)
            if word == "--":
                return options, operands + words
            if word == "-" or not word.startswith("-"):
                operands.append(word)
                continue
            name, rest = word[2:].partition("=")[::2] if word[1] == "-" else (word[1], word[2:])
            if name not in names:
                raise NotPlayed(f"{self.argv[0]}: the option {word}")
            has_value = names[name].endswith("=")
            options[names[name].rstrip("=").partition(",")[0]] = (rest or words.pop(0)) if has_value else True
            if rest and not has_value:
                words.insert(0, f"-{rest}")
        return options, operands
