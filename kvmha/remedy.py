"""The subject and the remedies of a message as values, and the one place that prints ``subject: problem (remedy)``.

    raise UserError(about(guest, "is running"), advise(f"kvmha guest stop {guest}", "stops it"))

``about`` returns a text that carries its subject, and ``advise`` one that carries its remedy, so they fit wherever a
message does: people read the text, and programs take ``subject_of`` and ``remedies_of`` it. ``+``, ``str``, ``format``,
``join`` and ``with_remedy`` keep both. An f-string and the other methods of ``str`` return the bare text.
"""

from __future__ import annotations

from kvmha.record import Record

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

SHELL = ("sh", "-c")
"""The first words of a command that needs a shell, as for a pipe. Only the line after them is printed."""


class Remedy(Record):
    """A command that a message advises."""

    words: tuple[str, ...]
    """The program and its arguments."""
    node: str = ""
    """The node to type it on. With neither a node nor a place, it is typed where it was printed."""
    place: str = ""
    """The message's own words for where: ``there`` for the node, or without a node ``at the standby site``."""
    reason: str = ""
    """What it does: ``continues it``."""
    condition: str = ""
    """What a person has to do or to know first: ``if n2 is off:``."""
    blanks: tuple[str, ...] = ()
    """The words that a person has to fill in: ``NODE``, ``memory=SIZE``."""

    _json_properties = ("command",)

    @property
    def command(self) -> str:
        """The words as a line for a shell."""
        import shlex

        if self.words[:-1] == SHELL:
            return self.words[-1]
        return " ".join(word if word in self.blanks or _is_field(word) else shlex.quote(word) for word in self.words)

    def is_for(self, node: str) -> bool:
        """Tell whether it may be typed on the node that has printed it."""
        return self.node == node if self.node else not self.place

    def __str__(self) -> str:
        on_node = f"on {self.node}:" if self.node and not self.place else ""
        return " ".join(part for part in (self.condition, on_node, self.command, self.place, self.reason) if part)


class Advice(str):
    """A text for people with the remedies that it names, in their order, and the subject that it begins with."""

    __slots__ = ("remedies", "subject")

    remedies: tuple[Remedy, ...]
    subject: str

    def __new__(cls, text: str, remedies: Iterable[Remedy] = (), subject: str = "") -> Advice:
        """Return the text with these remedies; only ``about`` writes a new subject."""
        advice = super().__new__(cls, text)
        advice.remedies = tuple(remedies)
        advice.subject = subject
        return advice

    def __add__(self, other: str) -> str:
        return join("", (self, other))

    def __radd__(self, other: str) -> str:
        return join("", (other, self))

    def __str__(self) -> str:
        return self

    def format(self, *args: object, **values: object) -> str:
        """Fill in the fields of a template, such as ``{node}``, in its remedies too."""

        def fill(text: str) -> str:
            return str.format(text, *args, **values)

        remedies = (
            remedy.replace(
                words=tuple(map(fill, remedy.words)),
                node=fill(remedy.node),
                place=fill(remedy.place),
                reason=fill(remedy.reason),
                condition=fill(remedy.condition),
            )
            for remedy in self.remedies
        )
        return Advice(fill(self), remedies, fill(self.subject))


def _is_field(word: str) -> bool:
    return word.startswith("{") and word.endswith("}") and word[1:-1].isidentifier()


def about(subject: object, problem: str | BaseException) -> str:
    """Return ``subject: problem``. The subject is a guest, a node, a file or an option."""
    text = str(problem)
    return Advice(f"{subject}: {text}", remedies_of(text), f"{subject}")


def subject_of(text: str) -> str:
    """Return the subject that ``about`` has given a text; empty for any other text."""
    return text.subject if isinstance(text, Advice) else ""


def parse_subject(text: str, remedies: Iterable[Remedy] = ()) -> str:
    """Return a message with its subject as a value again: an exit reason or the other site brings the bare text."""
    subject, colon, _ = text.partition(": ")
    return Advice(text, remedies, subject if colon else "")


def problem_of(text: str) -> str:
    """Return a text without the subject that ``about`` has given it."""
    subject = subject_of(text)
    return Advice(text[len(about(subject, "")) :], remedies_of(text)) if subject else text


def without_subject(subject: str, message: str | BaseException) -> str:
    """Return a message for a place that names this subject already. Another subject stays."""
    text = str(message)
    return problem_of(text) if subject_of(text) == subject else text


def with_subject(subject: str, message: str | BaseException) -> str:
    """Return a message that begins with this subject, once."""
    return about(subject, without_subject(subject, message))


def advise(
    command: str | Sequence[str],
    reason: str = "",
    *,
    node: str = "",
    place: str = "",
    condition: str = "",
    blanks: Iterable[str] = (),
) -> str:
    """Return a remedy as it is printed. The command is its words, or a line that is split as a shell does."""
    words = _split(command) if isinstance(command, str) else command
    remedy = Remedy(words=tuple(words), node=node, place=place, reason=reason, condition=condition, blanks=(*blanks,))
    return Advice(str(remedy), (remedy,))


def advise_step(
    command: str | Sequence[str],
    reason: str = "",
    *,
    node: str = "",
    place: str = "",
    condition: str = "",
    blanks: Iterable[str] = (),
) -> str:
    """Return a remedy as a line of its own, which can be pasted: all but the command is a comment."""
    (remedy,) = remedies_of(advise(command, reason, node=node, place=place, condition=condition, blanks=blanks))
    comment = ": ".join(filter(None, (f"on {node}" if node else place, condition, reason)))
    return Advice(f"{remedy.command}   # {comment}" if comment else remedy.command, (remedy,))


def _split(line: str) -> list[str]:
    import shlex

    try:
        return shlex.split(line)
    except ValueError:
        # A refusal may repeat a mistyped name with a quote in it.
        return line.split()


def join(separator: str, texts: Iterable[str]) -> str:
    """Join texts as ``str.join`` does, and keep their remedies, and the subject of the first."""
    parts = tuple(texts)
    text = separator.join(parts)
    remedies = remedies_of(*parts)
    subject = subject_of(parts[0]) if parts else ""
    return Advice(text, remedies, subject) if remedies or subject else text


def with_remedy(problem: str, *remedies: str) -> str:
    """Return ``problem (remedy; another)``; without a remedy, the problem."""
    advice = join("; ", filter(None, remedies))
    return problem + " (" + advice + ")" if advice else problem


def with_condition(condition: str, text: str) -> str:
    """Return a text whose remedies all have to wait for something."""
    remedies = (each.replace(condition=each.condition or condition) for each in remedies_of(text))
    return Advice(f"{condition} {text}", remedies)


def remedies_of(*texts: str) -> tuple[Remedy, ...]:
    """Return the remedies that texts carry, each once."""
    return tuple(dict.fromkeys(remedy for text in texts if isinstance(text, Advice) for remedy in text.remedies))


def printed_remedies(text: str) -> tuple[Remedy, ...]:
    """Return those that a text spells out, and that may so be sent with it: "run it again" can hide a password."""
    return tuple(remedy for remedy in remedies_of(text) if remedy.command in text)
