"""restic, as of 0.14, on a repository in a folder or behind sftp. No data is ever damaged."""

from __future__ import annotations

import calendar
import contextlib
import hashlib
import json
import sys
import time
from typing import NamedTuple

from tests.sim.disk import SECTOR, Disk
from tests.sim.files import File, Folder
from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.tools.image_arguments import parse_options
from tests.sim.tools.piece_file_system import add_entry, unmount

# Seconds to open a repository, and to read or write a piece of a disk.
OPEN_S = 0.2
FILE_S = 0.2

# How often a run renews its lock, and the age at which unlock takes any lock for that of a dead run.
REFRESH_S = 300.0
STALE_S = 1800.0

TREE_BYTES = 300


class Sparse(NamedTuple):
    """The content of a large file."""

    size: int
    records: tuple


class Stored(NamedTuple):
    """A file of a snapshot. Its content is bytes, or Sparse."""

    content: object
    stamp: int

    @property
    def size(self):
        return len(self.content) if isinstance(self.content, bytes) else self.content.size

    def unpack(self):
        return self.content if isinstance(self.content, bytes) else Disk(*self.content)


class Snapshot(NamedTuple):
    id: str
    at_ns: int
    host: str
    tags: tuple
    files: dict
    original: str = ""

    def describe(self):
        fields = {"time": format_time(self.at_ns), "hostname": self.host, **({"tags": self.tags} if self.tags else {})}
        fields |= {"original": self.original} if self.original else {}
        return {**fields, "id": self.id, "short_id": self.id[:8]}


class Lock:
    """A lock in a repository, which stays if its process is killed."""

    def __init__(self, process, is_exclusive):
        self.process = process
        self.is_exclusive = is_exclusive
        self.name = hashlib.sha256(repr((process.node.name, process.pid)).encode()).hexdigest()
        self._made_at = process.world.clock
        self._last_time = None
        process.on_end.append(self._note_end)

    def _note_end(self, _process):
        self._last_time = self._read_time()

    def _read_time(self):
        """Return the time of its last renewal, by its host's clock."""
        age_s = (self.process.world.clock - self._made_at) % REFRESH_S
        return self._last_time or self.process.node.wall_clock() - age_s

    def describe(self):
        time = format_time(round(self._read_time() * 1000) * 10**6)
        owner = {"hostname": self.process.node.name, "pid": self.process.pid}
        return {"time": time, "exclusive": self.is_exclusive, **owner}

    def is_stale(self, node):
        is_old = node.wall_clock() - self._read_time() > STALE_S
        return is_old or (not self.process.is_alive and self.process.node is node)


class Repository(File):
    """A repository is all in its file ``config``."""

    def __init__(self, password):
        super().__init__(b"restic")
        self.password = password
        self.snapshots = {}
        self.locks = []
        self.contents = set()
        self._count = 0

    def find(self, prefix):
        return next((snapshot for name, snapshot in self.snapshots.items() if name.startswith(prefix)), None)

    def add(self, snapshot):
        """Store a snapshot; return it with its id, and the bytes that it has added."""
        self._count += 1
        name = hashlib.sha256(repr((self.volume.number, self.inode, self._count)).encode()).hexdigest()
        self.snapshots[name] = snapshot._replace(id=name)
        added = count_new_bytes(snapshot, self.contents)
        self.contents |= {file.content for file in snapshot.files.values()}
        return self.snapshots[name], added


def count_new_bytes(snapshot, known):
    new = {file.content for file in snapshot.files.values()} - known
    return TREE_BYTES + sum(len(each) if isinstance(each, bytes) else SECTOR * len(each.records) for each in new)


def format_time(nanoseconds):
    seconds, rest = divmod(nanoseconds, 10**9)
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)) + f".{rest:09}".rstrip("0").rstrip(".") + "Z"


def parse_time(text):
    seconds, _, fraction = text.partition(".")
    return calendar.timegm([int(part) for part in seconds.translate(str.maketrans("-:", "  ")).split()]) * 10**9 + int(
        fraction.ljust(9, "0")
    )


def tell(message):
    print(json.dumps(message, separators=(",", ":")))


def no_match(prefix):
    return f'no matching ID found for prefix "{prefix}"'


class Place:
    """A repository as one run reaches it."""

    def __init__(self, process, prefix="RESTIC_"):
        self._process = process
        self.address = process.env[f"{prefix}REPOSITORY"]
        kind, _, rest = self.address.partition(":")
        self.node = process.node
        self.path = self.address.removeprefix("local:")
        if kind == "sftp" and not rest.startswith("//"):
            server, _, self.path = rest.partition(":")
            self.node = process.world.find_node(server.rpartition("@")[2])
        elif not self.path.startswith("/"):
            raise NotPlayed(f"the repository {self.address}")
        password_file = process.env[f"{prefix}PASSWORD_FILE"]
        if process.node.files.find(password_file) is None:
            raise Exit(1, f"Resolving password failed: Fatal: {password_file} does not exist")
        self.password = process.node.files.read(password_file).strip()
        process.world.sleep(OPEN_S)

    def is_reached(self):
        return self.node is not None and self._process.world.can_reach(self._process.node, self.node)

    def find(self):
        if not self.is_reached():
            reason = "unable to start the sftp session, error: error receiving version packet from server"
            raise Exit(1, f"Fatal: unable to open repository at {self.address}: {reason}")
        return self.node.files.find(f"{self.path}/config")

    def open(self):
        repository = self.find()
        if repository is None:
            question = f"Is there a repository at the following location?\n{self.address}"
            reason = f"stat {self.path}/config: no such file or directory"
            raise Exit(1, f"Fatal: unable to open config file: {reason}\n{question}")
        if repository.password != self.password:
            raise Exit(1, "Fatal: wrong password or no key found")
        return repository

    @contextlib.contextmanager
    def locked(self, *, is_exclusive=False, unless=False):
        repository = self.open()
        process = self._process
        if unless:
            yield repository
            return
        for other in repository.locks:
            if is_exclusive or other.is_exclusive:
                holder = f"{'exclusively ' * other.is_exclusive}by PID {other.process.pid} on {other.process.node.name}"
                problem = f"repository is already locked {holder} by root (UID 0, GID 0)"
                remedy = "the `unlock` command can be used to remove stale locks"
                raise Exit(1, f"unable to create lock in backend: {problem}\n{remedy}")
        lock = Lock(process, is_exclusive)
        repository.locks.append(lock)
        try:
            yield repository
        finally:
            if process.is_alive and self.is_reached() and lock in repository.locks:
                repository.locks.remove(lock)

    def change(self, what):
        """Make the step of a change of the repository."""
        if self._process.world.step(f"restic: {what}") or not self.is_reached():
            raise Exit(1, f"Fatal: unable to {what}: input/output error")
        self._process.world.changed()


class Restic:
    """One run; its public methods are the commands."""

    FLAGS = ("--json", "--no-lock", "--no-cache", "--cleanup-cache", "--ignore-inode", "--force", "--stdin")
    VALUED = (
        "--cache-dir", "--host", "--tag", "--time", "--parent", "--stdin-filename", "--target", "--include",
        "--exclude", "--read-data-subset",
    )  # fmt: skip

    def __init__(self, process, options):
        self._process = process
        self._world = process.world
        self._options = options
        self._place = Place(process)

    def _reading(self, place=None):
        return (place or self._place).locked(unless="--no-lock" in self._options)

    def _choose(self, repository, prefixes=()):
        """Return the snapshots with these ids, or else those with the host and one of the tags of the options."""
        for prefix in prefixes:
            if not repository.find(prefix):
                print(f'Ignoring "{prefix}": {no_match(prefix)}', file=sys.stderr)
        if prefixes:
            return list(filter(None, map(repository.find, dict.fromkeys(prefixes))))
        host = self._options.get("--host")
        tags = set(self._options.get("--tag...", ()))
        chosen = (each for each in repository.snapshots.values() if host in (None, each.host))
        return sorted((each for each in chosen if not tags or tags & set(each.tags)), key=lambda each: each.at_ns)

    def init(self):
        place = self._place
        if "--copy-chunker-params" in self._options:
            Place(self._process, "RESTIC_FROM_").open()
        if place.find():
            raise Exit(1, f"Fatal: create repository at {place.address} failed: config file already exists")
        place.node.files.put(f"{place.path}/config", Repository(place.password))

    def snapshots(self):
        with self._reading() as repository:
            tell([snapshot.describe() for snapshot in self._choose(repository)])

    def list(self, kind):
        if kind == "locks":
            return "".join(f"{lock.name}\n" for lock in self._place.open().locks)
        if kind != "snapshots":
            raise NotPlayed(f"restic list {kind}")
        with self._reading() as repository:
            return "".join(f"{name}\n" for name in sorted(repository.snapshots))

    def cat(self, kind, name):
        if kind != "lock":
            raise NotPlayed(f"restic cat {kind}")
        for lock in self._place.open().locks:
            if lock.name == name:
                return tell(lock.describe())
        raise Exit(1, f"Fatal: {no_match(name)}")

    def unlock(self):
        repository = self._place.open()
        repository.locks = [lock for lock in repository.locks if not lock.is_stale(self._process.node)]

    def ls(self, prefix, *folders):
        with self._reading() as repository:
            for snapshot in self._choose(repository, [prefix]):
                tell(snapshot.describe())
                for path, file in snapshot.files.items():
                    if not folders or (path.rpartition("/")[0] or "/") in folders:
                        tell({"type": "file", "path": path, "size": file.size, "mtime": format_time(file.stamp)})

    def diff(self, *prefixes):
        with self._reading() as repository:
            for prefix in prefixes:
                if not repository.find(prefix):
                    raise Exit(1, f"Fatal: {no_match(prefix)}")
            old, new = map(repository.find, prefixes)
        for path in sorted({*old.files, *new.files}):
            before = old.files.get(path)
            after = new.files.get(path)
            if not (before and after and before.content == after.content):
                tell(
                    {"message_type": "change", "path": path, "modifier": "M" if before and after else "-+"[not before]}
                )
        added = count_new_bytes(new, {file.content for file in old.files.values()})
        tell({"message_type": "statistics", "added": {"bytes": added}})

    def dump(self, prefix, path):
        with self._reading() as repository:
            snapshot = repository.find(prefix)
        if snapshot is None:
            raise Exit(1, f'invalid id "{prefix}": {no_match(prefix)}')
        if path not in snapshot.files:
            raise Exit(2, f'cannot dump file: path "{path}" not found in snapshot')
        file = snapshot.files[path]
        self._process.fds[1].write(File(file.unpack()).read(0, file.size))

    def backup(self, *paths):
        options = self._options
        now = round(self._process.node.wall_clock() * 1000) * 10**6
        with self._place.locked() as repository:
            parent = repository.find(options["--parent"]) if "--parent" in options else None
            if "--parent" in options and parent is None:
                raise Exit(1, f'Fatal: invalid id "{options["--parent"]}": {no_match(options["--parent"])}')
            if "--stdin" in options:
                files = {f"/{options['--stdin-filename']}": Stored(self._process.read_input().encode(), now)}
            elif paths == (".",) and "--ignore-inode" in options and (parent or "--force" in options):
                files = dict(self._read_folder(self._find_working_folder(), "", parent.files if parent else {}))
            else:
                raise NotPlayed(f"restic backup {paths} {options}")
            self._place.change("save snapshot")
            at_ns = parse_time(options["--time"]) if "--time" in options else now
            snapshot, added = repository.add(Snapshot("", at_ns, options["--host"], tuple(options["--tag..."]), files))
        tell({"message_type": "summary", "data_added": added, "snapshot_id": snapshot.id[:8]})

    def _find_working_folder(self):
        process = self._process
        return getattr(process, "own_mounts", {}).get(process.cwd) or process.node.files.get(process.cwd)

    def _read_folder(self, folder, path, before):
        """Yield path and Stored of each file; one with the size and time that it had before is not read."""
        for name in folder.names():
            entry = folder.get(name)
            below = f"{path}/{name}"
            if isinstance(entry, Folder):
                yield from self._read_folder(entry, below, before)
                continue
            stamp = getattr(entry, "stamp", round(entry.changed_at * 1000) * 10**6)
            old = before.get(below)
            if old and (old.size, old.stamp) == (entry.size, stamp):
                yield below, old
                continue
            if entry.size > 1 << 20:
                self._world.sleep(FILE_S)
            content = entry.content
            is_small = isinstance(content, bytes)
            yield (
                below,
                Stored(content if is_small else Sparse(content.size, tuple(sorted(content.records.items()))), stamp),
            )

    def restore(self, prefix):
        def matches(path, option):
            return any(f"{path}/".startswith(f"{pattern}/") for pattern in self._options.get(f"{option}...", ()))

        files = self._process.node.files
        target = self._options["--target"]
        with self._reading() as repository:
            snapshot = repository.find(prefix)
            if snapshot is None:
                raise Exit(1, f'invalid id "{prefix}": {no_match(prefix)}')
            files.make_folders(target)
            for path, file in snapshot.files.items():
                if matches(path, "--include") if "--include" in self._options else not matches(path, "--exclude"):
                    if isinstance(file.content, Sparse):
                        self._world.sleep(FILE_S)
                    files.put(target + path, file.unpack())

    def mount(self, folder):
        """Show the snapshots that there are now, in the namespace of the process, until it ends."""
        process = self._process
        root = Folder()
        with self._reading() as repository:
            for snapshot in self._choose(repository):
                for path, file in snapshot.files.items():
                    add_entry(root, f"ids/{snapshot.id[:8]}{path}", File(file.unpack()))
            process.own_mounts[folder] = root
            process.on_end.append(unmount)
            print(f"Now serving the repository at {folder}")
            self._world.wait_until(None)

    def forget(self, *prefixes):
        with self._place.locked(is_exclusive=True) as repository:
            # It removes them side by side; a kill may leave any of them.
            for snapshot in self._choose(repository, prefixes) if prefixes else ():
                self._place.change(f"remove snapshot {snapshot.id[:8]}")
                del repository.snapshots[snapshot.id]

    def prune(self):
        with self._place.locked(is_exclusive=True) as repository:
            self._world.sleep(FILE_S)
            self._place.change("remove unused data")
            repository.contents = {
                file.content for each in repository.snapshots.values() for file in each.files.values()
            }

    def check(self):
        with self._place.locked(is_exclusive=True, unless="--no-lock" in self._options):
            return "load indexes\ncheck all packs\ncheck snapshots, trees and blobs\nno errors were found\n"

    def copy(self, *prefixes):
        origin = Place(self._process, "RESTIC_FROM_")
        with self._reading(origin) as source, self._place.locked() as repository:
            for snapshot in self._choose(source, prefixes):
                original = snapshot.original or snapshot.id
                if any(original in (each.original, each.id) for each in repository.snapshots.values()):
                    continue
                self._world.sleep(FILE_S * len(snapshot.files))
                self._place.change("save snapshot")
                origin.open()
                repository.add(snapshot._replace(original=original))
                print("[0:00] 100.00%  1 / 1 packs copied")


@program("restic")
def restic(process):
    options, (command, *words) = parse_options(
        process.argv[1:], (*Restic.FLAGS, "--copy-chunker-params"), Restic.VALUED
    )
    if not hasattr(Restic, command):
        raise NotPlayed(f"restic {command}")
    return getattr(Restic(process, options), command)(*words)
