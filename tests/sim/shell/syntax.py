"""Parse the part of the POSIX shell language that kvmha's scripts use.

A command is a tuple that begins with its kind. A word is a tuple of parts, each ``(kind, is_quoted, *details)``.
"""

from __future__ import annotations

import functools
import re

from tests.sim.programs import NotPlayed

BLANKS = re.compile(r"(?:[ \t]|\\\n)*(?:#[^\n]*)?")
OPERATOR = re.compile(r"&&|\|\||;;|[;&|()\n]")
REDIRECTION = re.compile(r"(\d?)(>>|>&|<&|<<|>|<)")
KEYWORD = re.compile(r"(if|then|elif|else|fi|for|in|while|until|do|done|case|esac|[{}!])(?=[\s;&|()<>]|$)")
FUNCTION = re.compile(r"(\w+) *\(\)")
ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)=")
PARAMETER = re.compile(r"[A-Za-z_]\w*|[\d@*#?$]")
MODIFIER = re.compile(r":?[-+]|##?|%%?|(?=})")
ARITHMETIC = re.compile(r"\((\w+) ([-+*/]) (\w+)\)\)")

WORD_ENDS = " \t\n;&|()<>"
LIST_ENDS = ("then", "elif", "else", "fi", "do", "done", "esac", "}", ")", ";;")


@functools.cache
def parse(text):
    """Return the commands of a script."""
    parser = Parser(text)
    commands = parser.read_list()
    if parser.at < len(text):
        parser.fail("the end")
    return commands


class Parser:
    def __init__(self, text):
        self.text = text
        self.at = 0

    def fail(self, expected):
        raise NotPlayed(f"sh: expected {expected} at {self.text[self.at : self.at + 40]!r}")

    def match(self, pattern):
        found = pattern.match(self.text, self.at)
        if found:
            self.at = found.end()
        return found

    def peek(self):
        """Return the operator or keyword that comes next; nothing before a word."""
        self.match(BLANKS)
        found = OPERATOR.match(self.text, self.at) or KEYWORD.match(self.text, self.at)
        return found[0] if found else ""

    def accept(self, *tokens):
        token = self.peek()
        if token not in tokens:
            return ""
        self.at += len(token)
        return token

    def expect(self, token):
        if not self.accept(token):
            self.fail(token)

    def skip_lines(self):
        while self.accept("\n"):
            pass

    def is_at_word(self):
        self.match(BLANKS)
        return self.at < len(self.text) and self.text[self.at] not in WORD_ENDS

    # ---------------------------------------------------------------- commands

    def read_list(self, closing=""):
        commands = []
        self.skip_lines()
        while self.peek() not in LIST_ENDS and self.at < len(self.text):
            command = self.read_and_or()
            # What runs in the background is played as if it were quick.
            commands.append(("subshell", command) if self.accept("&") else command)
            self.accept(";")
            self.skip_lines()
        if closing:
            self.expect(closing)
        return ("list", *commands)

    def read_and_or(self):
        command = self.read_pipeline()
        while operator := self.accept("&&", "||"):
            self.skip_lines()
            command = ("and_or", command, operator, self.read_pipeline())
        return command

    def read_pipeline(self):
        if self.accept("!"):
            return ("not", self.read_pipeline())
        commands = [self.read_command()]
        while self.accept("|"):
            self.skip_lines()
            commands.append(self.read_command())
        return ("pipeline", *commands) if commands[1:] else commands[0]

    def read_command(self):
        opening = self.accept("if", "for", "while", "until", "case", "{", "(")
        if not opening:
            if function := self.match(FUNCTION):
                self.skip_lines()
                return ("function", function[1], self.read_command())
            return self.read_simple()
        if opening == "{":
            command = self.read_list("}")
        elif opening == "(":
            command = ("subshell", self.read_list(")"))
        elif opening in ("while", "until"):
            command = ("while", opening == "while", self.read_list("do"), self.read_list("done"))
        else:
            command = getattr(self, f"read_{opening}")()
        redirections = []
        while redirection := self.read_redirection():
            redirections.append(redirection)
        return ("redirected", command, redirections) if redirections else command

    def read_if(self):
        condition = self.read_list("then")
        body = self.read_list()
        if self.accept("elif"):
            return ("if", condition, body, self.read_if())
        self.accept("else")
        return ("if", condition, body, self.read_list("fi"))

    def read_for(self):
        self.peek()
        name = self.match(PARAMETER)[0]
        words = [(("parameter", True, "@", "", ()),)]
        if self.accept("in"):
            words = []
            while self.is_at_word():
                words.append(self.read_word())
        self.accept(";")
        self.skip_lines()
        self.expect("do")
        return ("for", name, words, self.read_list("done"))

    def read_case(self):
        self.peek()
        word = self.read_word()
        branches = []
        self.expect("in")
        self.skip_lines()
        while not self.accept("esac"):
            patterns = []
            while self.is_at_word():
                patterns.append(self.read_word())
                self.accept("|")
            self.expect(")")
            branches.append((patterns, self.read_list()))
            self.accept(";;")
            self.skip_lines()
        return ("case", word, branches)

    def read_simple(self):
        assignments = []
        words = []
        redirections = []
        while True:
            if redirection := self.read_redirection():
                redirections.append(redirection)
            elif not self.is_at_word():
                break
            elif not words and (assignment := self.match(ASSIGNMENT)):
                assignments.append((assignment[1], self.read_word()))
            else:
                words.append(self.read_word())
        if not (assignments or words or redirections):
            self.fail("a command")
        return ("simple", assignments, words, redirections)

    def read_redirection(self):
        self.match(BLANKS)
        found = self.match(REDIRECTION)
        if not found:
            return None
        if found[2] == "<<" or not self.is_at_word():
            self.fail("a file")
        return int(found[1] or found[2][0] == ">"), found[2], self.read_word()

    # ------------------------------------------------------------------- words

    def read_word(self, ends=WORD_ENDS, is_quoted=False):
        parts = []
        text = self.text
        while self.at < len(text) and (letter := text[self.at]) not in ends:
            self.at += 1
            if letter == "\\" and (not is_quoted or text[self.at] in '$`"\\\n'):
                self.at += 1
                parts += [("text", True, text[self.at - 1])] * (text[self.at - 1] != "\n")
            elif letter == "'" and not is_quoted:
                start = self.at
                self.at = text.index("'", self.at) + 1
                parts.append(("text", True, text[start : self.at - 1]))
            elif letter == '"':
                parts += self.read_word('"', True) or [("text", True, "")]
                self.at += 1
            elif letter == "`":
                self.fail("$( instead of `")
            elif letter == "$" and (part := self.read_expansion(is_quoted)):
                parts.append(part)
            elif parts and parts[-1][:2] == ("text", is_quoted):
                parts[-1] = ("text", is_quoted, parts[-1][2] + letter)
            else:
                parts.append(("text", is_quoted, letter))
        return tuple(parts)

    def read_expansion(self, is_quoted):
        opening = self.text[self.at : self.at + 1]
        if opening not in ("(", "{"):
            name = self.match(PARAMETER)
            return name and ("parameter", is_quoted, name[0], "", ())
        self.at += 1
        if self.text[self.at] == "(":
            found = self.match(ARITHMETIC) or self.fail("one operation on two numbers")
            return ("arithmetic", is_quoted, *found.groups())
        if opening == "(":
            return ("output", is_quoted, self.read_list(")"))
        name = self.match(PARAMETER)
        modifier = self.match(MODIFIER)
        if not name or not modifier:
            self.fail("a parameter")
        word = self.read_word("}", is_quoted and modifier[0][-1:] in "-+")
        self.at += 1
        return ("parameter", is_quoted, name[0], modifier[0], word)
