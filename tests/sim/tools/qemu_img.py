"""qemu-img and qemu-io, as of QEMU 7.2."""

from __future__ import annotations

import contextlib
import json
import os

from tests.sim.disk import SECTOR, Disk
from tests.sim.files import Device, File
from tests.sim.programs import Exit, NotPlayed, program
from tests.sim.tools import drbdmeta, images, nbd
from tests.sim.tools.image_arguments import open_named, parse_options
from tests.sim.tools.images import CLUSTER, RESIZE, WRITE, ImageError

# A copy has that many steps, and each takes that long, unless a bandwidth makes it slower.
COPY_PARTS = 3
PART_S = 2.0

FIRST_DATA = 5 * CLUSTER
"""Where a small qcow2 file has its first cluster of data."""

UNITS = {"k": 10, "K": 10, "M": 20, "G": 30, "T": 40}


def fail(message):
    return Exit(1, f"qemu-img: {message}")


def parse_size(text):
    return int(text[:-1]) << UNITS[text[-1]] if text[-1] in UNITS else int(text)


@contextlib.contextmanager
def opened(process, name, options, *, write=False, **how):
    """Give an image, and close it in good order unless the process is killed."""
    try:
        image = open_named(process, name, options.get("-f", ""), write=write, share="-U" in options, **how)
    except ImageError as error:
        raise fail(f"Could not open '{name}': {error}") from None
    try:
        yield image
    finally:
        if process.is_alive:
            image.close()
            if write:
                process.world.changed()


@contextlib.contextmanager
def opened_source(process, name, options, **how):
    """Give a function that returns an image, which may be an export of NBD. It raises ImageError once that is gone."""
    if not name.startswith("nbd"):
        with opened(process, name, options, **how) as image:
            yield lambda: image
        return
    try:
        connection = nbd.Connection(process, name)
    except ImageError as error:
        raise fail(f"Could not open '{name}': {error}") from None
    yield lambda: connection.image


def describe(image):
    info = {"virtual-size": image.size, "filename": image.path, "format": image.format, "dirty-flag": False}
    info["actual-size"] = 0 if image.is_device else image.allocation
    if qcow2 := image.qcow2:
        bitmaps = [
            {"flags": ["in-use"] * (clusters is None) + ["auto"], "name": name, "granularity": CLUSTER}
            for name, clusters in qcow2.bitmaps.items()
        ]
        details = {"compat": "1.1", "corrupt": False, **({"bitmaps": bitmaps} if bitmaps else {})}
        info |= {"cluster-size": CLUSTER, "format-specific": {"type": "qcow2", "data": details}}
        if qcow2.snapshots:
            info["snapshots"] = [{"id": str(number), "name": each[0]} for number, each in qcow2.snapshots.items()]
        if qcow2.backing:
            info |= {"backing-filename": qcow2.backing, "full-backing-filename": image.backing_path}
            info["backing-filename-format"] = qcow2.backing_format
    return info


def info(process, words):
    options, (name,) = parse_options(words, ("-U", "--backing-chain", "--output=json"), ("-f",))
    if "--output=json" not in options:
        raise NotPlayed("qemu-img info for people")
    chain = []
    while name and (not chain or "--backing-chain" in options):
        with opened(process, name, options, backing=None) as image:
            chain.append(describe(image))
        name = image.backing_path
        options = {**options, "-f": chain[-1].get("backing-filename-format")}
    return json.dumps(chain if "--backing-chain" in options else chain[0], indent=4) + "\n"


def create(process, words):
    options, (path, *size) = parse_options(words, ("-q",), ("-f", "-F", "-b"))
    size = parse_size(size[0]) if size else None
    backing = options.get("-b", "")
    if backing:
        try:
            below = images.Image(process.node, os.path.join(os.path.dirname(path), backing), options["-F"])
        except ImageError as error:
            raise fail(f"{path}: {error}\nCould not open backing image.") from None
        size = size or below.size
    make_file(process, path, options["-f"], size, backing, options.get("-F", ""))


def make_file(process, path, image_format, size, *backing):
    """Make a file an empty image; one that is there keeps its inode and mode."""
    files = process.node.files
    size = -(-size // SECTOR) * SECTOR
    if image_format not in ("raw", "qcow2") or isinstance(files.find(path), Device):
        raise NotPlayed(f"a new image of the format {image_format} in {path}")
    try:
        files.get(os.path.dirname(path))
        entry = files.find(path) or files.add(path, File())
        lock = images.take_lock(process, entry, path, (WRITE, RESIZE), (RESIZE,))
    except OSError as error:
        raise fail(f"{path}: Could not create '{path}': {error.strerror}") from None
    except ImageError as error:
        raise fail(f"{path}: {error}") from None
    entry.content = images.Qcow2(size, *backing) if image_format == "qcow2" else Disk(size)
    entry.changed_at = process.node.wall_clock()
    entry.image_locks.remove(lock)
    process.world.changed()


def resize(process, words):
    options, (name, size) = parse_options(words, ("-q",), ("-f",))
    with opened(process, name, options, write=True, needs=(RESIZE,)) as image:
        if parse_size(size) < image.size:
            warning = "qemu-img: warning: Shrinking an image will delete all data beyond the shrunken image's end."
            raise fail(f"Use the --shrink option to perform a shrink operation.\n{warning}")
        image.resize(parse_size(size))


def convert(process, words):
    flags = ("-n", "-p", "-U", "--target-is-zero")
    valued = ("--object", "-t", "-T", "-r", "-f", "-O")
    options, (name, path) = parse_options(words, flags, valued)
    world = process.world
    is_zero = "--target-is-zero" in options
    with opened_source(process, name, options, excludes=(WRITE, RESIZE)) as source:
        size = source().size
        if "-n" not in options:
            make_file(process, path, options["-O"], size)
        with opened(process, path, {"-f": options["-O"]}, write=True, needs=(RESIZE,)) as target:
            if target.size < size:
                raise fail("output file is smaller than input file")
            part_s = max(PART_S, size / parse_size(options["-r"]) / COPY_PARTS) if "-r" in options else PART_S
            for start, end in _split(source().records, size):
                if world.step(f"qemu-img: copy to {path} from byte {start} on"):
                    raise fail(f"error while writing at byte {start}: Input/output error")
                try:
                    records = {at: record for at, record in source().records.items() if start <= at < end}
                except ImageError:
                    raise fail(f"error while reading at byte {start}: Input/output error") from None
                # What is taken for zeros is not written, whatever the target has there.
                target.copy_from({**target.records, **records} if is_zero else records, start, end)
                world.changed()
                world.sleep(part_s)
                if "-p" in options:
                    print(f"    ({100 * end / size:.2f}/100%)", end="\r")


def _split(records, size):
    """Return start and end of the parts of a copy, which share the records equally."""
    offsets = sorted(records) or [0]
    starts = sorted({0, *(offsets[len(offsets) * part // COPY_PARTS] for part in range(1, COPY_PARTS))})
    return list(zip(starts, [*starts[1:], size]))


def measure(process, words):
    options, (name,) = parse_options(words, ("-U", "--output=json"), ("-f", "-O"))
    with opened_source(process, name, options) as source:
        image = source()
        # The header, the table of references and its block, and the tables of both levels.
        tables = 4 + -(-image.size // (CLUSTER // 8 * CLUSTER))
        sizes = {"required": len(image.data_clusters), "fully-allocated": -(-image.size // CLUSTER)}
    return json.dumps({key: (tables + clusters) * CLUSTER for key, clusters in sizes.items()}, indent=4) + "\n"


def show_map(process, words):
    options, (name,) = parse_options(words, ("--output=json",), ("-f",))
    with opened(process, name, options) as image:
        filled = image.data_clusters
        size = image.size
        is_qcow2 = bool(image.qcow2)
    edges = {0, size, *(min(cluster * CLUSTER, size) for cluster in filled ^ {cluster + 1 for cluster in filled})}
    lines = []
    in_file = FIRST_DATA
    for start, end in zip(sorted(edges), sorted(edges)[1:]):
        has_data = start // CLUSTER in filled
        part = {"start": start, "length": end - start, "zero": not has_data, "data": has_data}
        if has_data:
            part["offset"] = in_file if is_qcow2 else start
            in_file += end - start
        lines.append(json.dumps(part))
    return "[" + ",\n".join(lines) + "]\n"


def check(process, words):
    """No played image is damaged."""
    options, (name,) = parse_options(words, ("-q",), ("-f",))
    with opened(process, name, options) as image:
        if not image.qcow2:
            raise Exit(63, "qemu-img: This image format does not support checks")


def snapshot(process, words):
    options, (path,) = parse_options(words, (), ("-c", "-d", "-a"))
    with opened(process, path, options, write=True) as image:
        if name := options.get("-c"):
            if not image.qcow2:
                raise fail(f"Could not create snapshot '{name}': -95 (Operation not supported)")
            image.create_snapshot(name)
        elif name := options.get("-d"):
            if not image.find_snapshot(name):
                raise fail(f"Could not delete snapshot '{name}': snapshot not found")
            image.remove_snapshot(image.find_snapshot(name))
        else:
            name = options["-a"]
            if image.bitmaps:
                raise fail(f"Could not apply snapshot '{name}': Device has active dirty bitmaps")
            if not image.find_snapshot(name):
                raise fail(f"Could not apply snapshot '{name}': Failed to load snapshot: No such file or directory")
            image.apply_snapshot(image.find_snapshot(name))


def bitmap(process, words):
    options, (path, name) = parse_options(words, ("--add", "--remove"))
    with opened(process, path, options, write=True) as image:
        try:
            image.add_bitmap(name, is_persistent=True) if "--add" in options else image.remove_bitmap(name)
        except ImageError as error:
            raise fail(f"Operation {next(iter(options))[2:]} on bitmap {name} failed: {error}") from None


VERBS = {
    "info": info, "create": create, "resize": resize, "convert": convert, "measure": measure, "map": show_map,
    "snapshot": snapshot, "bitmap": bitmap, "check": check,
}  # fmt: skip


@program("qemu-img")
def qemu_img(process):
    verb, *words = process.argv[1:]
    if verb not in VERBS:
        raise NotPlayed(f"qemu-img {verb}")
    try:
        return VERBS[verb](process, words)
    except ImageError as error:
        raise fail(error) from None


@program("qemu-io")
def qemu_io(process):
    """Play the test of a lock, the dump of some sectors, and marks in DRBD's bitmap."""
    options, (path,) = parse_options(process.argv[1:], ("-r",), ("-f", "-c"))
    if "-c" not in options:
        return drbdmeta.write_bitmap(process, path)
    if "-r" in options and options["-c"].startswith("read -v "):
        offset, size = map(int, options["-c"].split()[2:])
        with opened(process, path, options) as image:
            if offset + size > image.size:
                return 1
            data = image.read(offset, size)
        return "".join(f"{offset + at:08x}:  {data[at : at + 16].hex(' ')}  .\n" for at in range(0, size, 16))
    if options["-c..."] != ["quit"]:
        raise NotPlayed(f"qemu-io {options}")
    try:
        open_named(process, path, options["-f"], write=True).close()
    except ImageError as error:
        raise Exit(1, f"qemu-io: can't open device {path}: {error}") from None
    return 0
