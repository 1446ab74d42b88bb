"""The utilities that read and print texts, with the options that kvmha's scripts use."""

from __future__ import annotations

import base64
import fnmatch
import hashlib
import os
import re
import signal
import time

from tests.sim.programs import NotPlayed
from tests.sim.shell.streams import decode, encode, write_text

SED_COMMAND = re.compile(r"\s*(?:s(.)((?:\\.|(?!\1).)*)\1((?:\\.|(?!\1).)*)\1([gp]*)|/((?:\\.|[^/])*)/d)\s*;?")


def run_true(_call):
    return 0


def run_false(_call):
    return 1


def run_echo(call):
    return " ".join(call.argv[1:]) + "\n"


def run_printf(call):
    _, form, *values = call.argv
    form = form.replace("\\n", "\n").replace("\\t", "\t")
    count = form.count("%s")
    if count != form.count("%") or "\\" in form:
        raise NotPlayed(f"printf: {form!r}")
    values += [""] * (-len(values) % count if values and count else count)
    return "".join(form % tuple(values[at : at + count]) for at in range(0, len(values), count)) if count else form


def run_pwd(call):
    return f"{call.folder}\n"


def run_dirname(call):
    (path,) = call.parse_options()[1]
    return f"{os.path.dirname(path.rstrip('/')) or '.'}\n"


def run_seq(call):
    (last,) = call.argv[1:]
    return "".join(f"{number + 1}\n" for number in range(int(last)))


def run_id(call):
    if call.argv[1:] != ["-u"]:
        raise NotPlayed(" ".join(call.argv))
    return f"{os.geteuid()}\n"


def run_uname(call):
    (option,) = call.parse_options("n r m")[0]
    return getattr(os.uname(), {"n": "nodename", "r": "release", "m": "machine"}[option]) + "\n"


def run_kill(call):
    options, (pid,) = call.parse_options("s=")
    os.kill(int(pid), signal.Signals[f"SIG{options.get('s', 'TERM')}"])


def run_cat(call):
    status = 0
    for name in call.parse_options()[1] or ["-"]:
        try:
            call.output.write(call.read(name))
        except OSError as error:
            call.errors.write(f"cat: {name}: {error.strerror}\n")
            status = 1
    return status


def run_head(call):
    options, names = call.parse_options("n,lines= c=")
    status = 0
    gap = ""
    for name in names or ["-"]:
        try:
            text = call.read(name)
        except OSError as error:
            call.errors.write(f"head: cannot open '{name}' for reading: {error.strerror}\n")
            status = 1
            continue
        if names[1:]:
            call.output.write(f"{gap}==> {name} <==\n")
            gap = "\n"
        lines = text.splitlines(True)[: int(options.get("n", 10))]
        call.output.write(text[: int(options["c"])] if "c" in options else "".join(lines))
    return status


def run_tail(call):
    options, names = call.parse_options("n,lines= f pid= sleep-interval=")
    if "f" in options and names != ["/dev/null"]:
        raise NotPlayed("tail: follows a file")
    while "pid" in options and os.path.exists(f"/proc/{options['pid']}"):
        time.sleep(float(options.get("sleep-interval", 1)))
    return "".join(call.read(*names).splitlines(True)[-int(options.get("n", 10)) :])


def run_cut(call):
    options, names = call.parse_options("d= f=")
    rows = (line.split(options["d"]) for line in call.read(*names).splitlines())
    return "".join(f"{dict(enumerate(row, 1)).get(int(options['f']), '') if row[1:] else row[0]}\n" for row in rows)


def run_uniq(call):
    lines = call.read(*call.parse_options()[1]).splitlines()
    return "".join(f"{line}\n" for before, line in zip([None, *lines], lines) if line != before)


def run_cmp(call):
    options, (one, other) = call.parse_options("s,silent bytes=")
    try:
        if one == "/dev/zero":
            with open(call.path(other), "rb") as file:
                return int(file.read(int(options["bytes"])) != bytes(int(options["bytes"])))
        return int(call.read(one) != call.read(other))
    except OSError:
        return 2


def run_sha256sum(call):
    (name,) = call.parse_options()[1] or ["-"]
    return f"{hashlib.sha256(encode(call.read(name))).hexdigest()}  {name}\n"


def run_base64(call):
    options, names = call.parse_options("decode,d wrap=")
    content = encode(call.read(*names))
    if "decode" in options:
        return decode(base64.b64decode(content))
    return decode(base64.b64encode(content) if options.get("wrap") == "0" else base64.encodebytes(content))


def translate_pattern(pattern, *, is_extended=False):
    """Return a regular expression of POSIX as one of Python."""
    pattern = pattern.replace("[:space:]", r"\s")
    if is_extended:
        return pattern
    return re.sub(r"\\([(){}|+?])|([(){}|+?])", lambda found: found[1] or f"\\{found[2]}", pattern)


def run_grep(call):
    options, names = call.parse_options("q s h l x z r c o E F e= exclude=")
    given = [word for before, word in zip(call.argv, call.argv[1:]) if before == "-e"] or [names.pop(0)]
    pattern = "|".join(
        re.escape(each) if "F" in options else translate_pattern(each, is_extended="E" in options) for each in given
    )
    matches = getattr(re.compile(pattern), "fullmatch" if "x" in options else "search")
    shows_names = bool(names[1:]) or "r" in options
    names = names or ["-"]
    status = 1
    has_failed = False
    for name in names:
        if "r" in options and os.path.isdir(call.path(name)):
            inner = sorted(os.listdir(call.path(name)))
            names += [f"{name}/{each}" for each in inner if not fnmatch.fnmatch(each, options.get("exclude", ""))]
            continue
        try:
            text = call.read(name)
        except OSError as error:
            call.errors.write("" if "s" in options else f"grep: {name}: {error.strerror}\n")
            has_failed = True
            continue
        lines = list(filter(matches, text.split("\0") if "z" in options else text.splitlines()))
        if lines and "q" in options:
            return 0
        status = status and int(not lines)
        if "c" in options:
            lines = [str(len(lines))]
        elif "o" in options:
            lines = [found[0] for line in lines for found in re.finditer(pattern, line)]
        prefix = f"{name}:" if shows_names and "h" not in options else ""
        shown = [name] * bool(lines) if "l" in options else [prefix + line for line in lines]
        call.output.write("".join(f"{line}\n" for line in shown))
    return 2 if has_failed else status


def run_sed(call):
    options, (script, *names) = call.parse_options("n i")
    if SED_COMMAND.sub("", script):
        raise NotPlayed(f"sed: {script}")
    commands = SED_COMMAND.findall(script)
    lines = []
    for text in call.read(*names).splitlines():
        line = text
        for delimiter, pattern, replacement, flags, deleted in commands:
            if not delimiter:
                if re.search(translate_pattern(deleted), line):
                    break
                continue
            template = replacement.replace("&", r"\g<0>")
            line, count = re.subn(translate_pattern(pattern), template, line, count=int("g" not in flags))
            lines += [line] * bool(count and "p" in flags)
        else:
            lines += [line] * ("n" not in options)
    result = "".join(f"{line}\n" for line in lines)
    return write_text(call.path(names[0]), result, os.O_TRUNC) if "i" in options else result
