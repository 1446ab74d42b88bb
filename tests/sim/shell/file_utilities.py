"""The utilities that look at files and change them, with the options that kvmha's scripts use."""

from __future__ import annotations

import fnmatch
import io
import operator
import os
import stat
import tarfile
import time

from tests.sim.host import USERS
from tests.sim.programs import NotPlayed
from tests.sim.shell.streams import decode, encode, read_text, write_text

FILE_TESTS = {
    "-e": os.path.exists, "-d": os.path.isdir, "-f": os.path.isfile, "-L": os.path.islink,
    "-b": lambda path: stat.S_ISBLK(os.stat(path).st_mode), "-s": lambda path: os.stat(path).st_size > 0,
    "-S": lambda path: stat.S_ISSOCK(os.stat(path).st_mode), "-r": lambda path: os.access(path, os.R_OK),
    "-w": lambda path: os.access(path, os.W_OK), "-x": lambda path: os.access(path, os.X_OK),
}  # fmt: skip


def run_test(call):
    return int(not _is_true(call, call.argv[1:-1] if call.argv[0] == "[" else call.argv[1:]))


def _is_true(call, words):
    if len(words) < 2:
        return any(words)
    if len(words) == 3 and words[1] in ("=", "!="):
        return (words[0] == words[2]) == (words[1] == "=")
    if len(words) == 3 and words[1] in ("-eq", "-ne", "-lt", "-le", "-gt", "-ge"):
        return getattr(operator, words[1][1:])(int(words[0]), int(words[2]))
    if "-a" in words:
        at = words.index("-a")
        return _is_true(call, words[:at]) and _is_true(call, words[at + 1 :])
    if words[0] == "!":
        return not _is_true(call, words[1:])
    if len(words) == 2 and words[0] in ("-n", "-z"):
        return bool(words[1]) == (words[0] == "-n")
    try:
        if len(words) == 2 and words[0] in FILE_TESTS:
            return bool(words[1]) and FILE_TESTS[words[0]](call.path(words[1]))
        if len(words) == 3 and words[1] == "-ef":
            return os.path.samefile(call.path(words[0]), call.path(words[2]))
    except OSError:
        return False
    raise NotPlayed(f"test: {' '.join(words)}")


def run_ls(call):
    options, names = call.parse_options("d 1 A")
    status = 0
    for name in sorted(names):
        if not os.path.lexists(call.path(name)):
            call.errors.write(f"ls: cannot access '{name}': No such file or directory\n")
            status = 2
        elif "d" in options or not os.path.isdir(call.path(name)):
            call.output.write(f"{name}\n")
        else:
            shown = (each for each in sorted(os.listdir(call.path(name))) if each[0] != "." or "A" in options)
            call.output.write("".join(f"{each}\n" for each in shown))
    return status


def run_mkdir(call):
    options, names = call.parse_options("p m=")
    for name in names:
        mode = int(options["m"], 8) if "m" in options else 0o777 & ~call.umask
        (_make_folders if "p" in options else os.mkdir)(os.path.normpath(call.path(name)), mode)


def _make_folders(path, mode=0o755):
    if not os.path.isdir(path):
        _make_folders(os.path.dirname(path), mode)
        os.mkdir(path, mode)


def run_install(call):
    options, (name,) = call.parse_options("directory mode= owner= group=")
    if "directory" not in options:
        raise NotPlayed("install: of a file")
    _make_folders(call.path(name))
    os.chmod(call.path(name), int(options.get("mode", "755"), 8))
    _set_owner(call.path(name), options.get("owner"), options.get("group"))


def run_rm(call):
    options, names = call.parse_options("r f")
    for path in map(call.path, names):
        if "f" not in options or os.path.lexists(path):
            (_remove_tree if "r" in options else os.unlink)(path)


def _remove_tree(path):
    if os.path.islink(path) or not os.path.isdir(path):
        os.unlink(path)
        return
    for name in sorted(os.listdir(path)):
        _remove_tree(f"{path}/{name}")
    os.rmdir(path)


def run_mv(call):
    os.rename(*map(call.path, call.parse_options("f")[1]))


def run_cp(call):
    source, target = map(call.path, call.parse_options("p")[1])
    write_text(target, read_text(source), os.O_TRUNC, os.stat(source).st_mode & 0o777)


def run_dd(call):
    operands = dict(word.split("=") for word in call.argv[1:])
    names = set(operands) - {"conv", "status", "iflag", "oflag"}
    if names == {"if", "bs", "skip", "count"}:
        with open(call.path(operands["if"]), "rb", buffering=0) as device:
            device.seek(int(operands["skip"]) * int(operands["bs"]))
            return decode(device.read(int(operands["count"]) * int(operands["bs"])))
    if names == {"of", "bs", "seek"}:
        with open(call.path(operands["of"]), "r+b", buffering=0) as device:
            device.seek(int(operands["seek"]) * int(operands["bs"]))
            device.write(encode(call.read()))
    elif names == {"of"}:
        write_text(call.path(operands["of"]), call.read(), os.O_TRUNC, 0o666 & ~call.umask)
    else:
        raise NotPlayed(" ".join(call.argv))
    return None


def run_touch(call):
    for path in map(call.path, call.parse_options()[1]):
        write_text(path, "", 0, 0o666 & ~call.umask)


def run_sync(call):
    for path in map(call.path, call.parse_options("file-system")[1]):
        descriptor = os.open(path, os.O_RDONLY)
        os.fsync(descriptor)
        os.close(descriptor)


def run_chmod(call):
    mode, *names = call.parse_options()[1]
    for name in names:
        os.chmod(call.path(name), int(mode, 8))


def run_chown(call):
    options, names = call.parse_options("reference=")
    model = os.stat(call.path(options["reference"])) if options else None
    for name in names if model else names[1:]:
        if model:
            os.chown(call.path(name), model.st_uid, model.st_gid)
        else:
            _set_owner(call.path(name), *names[0].partition(":")[::2])


def _set_owner(path, user, group):
    status = os.stat(path)
    os.chown(path, USERS[user] if user else status.st_uid, USERS[group] if group else status.st_gid)


def run_df(call):
    options, (name,) = call.parse_options("output= block-size=")
    status = os.statvfs(call.path(name))
    unit = {"1": 1, "1M": 1 << 20}[options["block-size"]]
    blocks = {"used": status.f_blocks - status.f_bfree, "avail": status.f_bavail}
    columns = options["output"].split(",")
    sizes = (str(-(-blocks[column] * status.f_frsize // unit)) for column in columns)
    return f"{' '.join(columns).title()}\n{' '.join(sizes)}\n"


def run_du(call):
    """Print the apparent sizes of files in MiB, and their sum."""
    options, names = call.parse_options("total apparent-size block-size=")
    if options != {"total": True, "apparent-size": True, "block-size": "1M"}:
        raise NotPlayed(" ".join(call.argv))
    sizes = {name: os.stat(call.path(name)).st_size for name in names if os.path.exists(call.path(name))}
    return "".join(f"{-(-size >> 20)}\t{name}\n" for name, size in (*sizes.items(), ("total", sum(sizes.values()))))


def run_find(call):
    """Look into folders, one level deep."""
    if "-maxdepth" not in call.argv or call.argv[(at := call.argv.index("-maxdepth")) + 1] != "1":
        raise NotPlayed("find: without -maxdepth 1")
    words = call.argv[at + 2 :]
    actions = [word for word in words if word in ("-print", "-quit", "-delete")]
    words = [word for word in words if word not in actions]
    tests = dict(zip(words[::2], words[1::2]))
    folders = call.argv[1:at]
    paths = [os.path.join(folder, name) for folder in folders for name in sorted(os.listdir(call.path(folder)))]
    found = [path for path in paths if all(_is_found(call.path(path), *test) for test in tests.items())]
    for path in found[:1] if "-quit" in actions else found:
        if "-delete" in actions:
            os.unlink(call.path(path))
        else:
            call.output.write(f"{path}\n")


def _is_found(path, test, value):
    if test == "-name":
        return fnmatch.fnmatchcase(os.path.basename(path), value)
    if test == "-lname":
        return os.path.islink(path) and fnmatch.fnmatchcase(os.readlink(path), value)
    if test == "-newerct" and value.startswith("@"):
        return os.lstat(path).st_ctime_ns > int(value[1:]) * 10**9
    if test == "-mmin" and value.startswith("+"):
        return time.time() - os.lstat(path).st_mtime > 60 * int(value)
    raise NotPlayed(f"find: {test} {value}")


def run_tar(call):
    """Pack folders and files to the standard output, or list or unpack the standard input."""
    excluded = [word.partition("=")[2] for word in call.argv if word.startswith("--exclude=")]
    options, names = call.parse_options("c x t z C= exclude= touch no-same-owner no-overwrite-dir")
    top = call.path(options.get("C", ""))
    if "c" in options:
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w:gz") as archive:
            for name in names:
                _pack(archive, top, name, excluded)
        return decode(packed.getvalue())
    with tarfile.open(fileobj=io.BytesIO(encode(call.read()))) as archive:
        if "t" in options:
            return "".join(f"{entry.name}{'/' * entry.isdir()}\n" for entry in archive)
        for entry in archive:
            path = os.path.normpath(os.path.join(top, entry.name))
            _make_folders(os.path.dirname(path))
            if entry.isdir():
                _make_folders(path, entry.mode)
            else:
                write_text(path, decode(archive.extractfile(entry).read()), os.O_TRUNC, entry.mode)
    return ""


def _pack(archive, top, name, excluded):
    if any(fnmatch.fnmatchcase(name, pattern) for pattern in excluded):
        return
    path = os.path.join(top, name)
    entry = tarfile.TarInfo(name)
    entry.mode = os.stat(path).st_mode & 0o777
    if os.path.isdir(path):
        entry.type = tarfile.DIRTYPE
        archive.addfile(entry)
        for inner in sorted(os.listdir(path)):
            _pack(archive, top, f"{name}/{inner}", excluded)
    else:
        content = encode(read_text(path))
        entry.size = len(content)
        archive.addfile(entry, io.BytesIO(content))
