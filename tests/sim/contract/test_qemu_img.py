"""The played qemu-img, qemu-io, qemu-nbd and libnbd beside the real ones, called as the product calls them."""

from __future__ import annotations

import contextlib
import functools

import pytest

from kvmha.host import Host
from kvmha.storage import copier, layers
from kvmha.tools.domain.disks import Disk, Image
from kvmha.tools.qemu import qemu_block, qemu_block_commands, qemu_img, qemu_io, qemu_nbd
from kvmha.tools.qemu.internal_snapshots import SnapshotImage
from tests.backup_workplace import missing_parts
from tests.sim.contract.two_hosts import assert_same, attempt, run_played

pytestmark = [pytest.mark.system, pytest.mark.covers("kvmha/policy/", "tests/sim/tools/")]

MIB = 1 << 20


class Images:
    """The images of a folder; the end of a name is its format."""

    def __init__(self, host, folder):
        self.host = host
        self.folder = folder

    def named(self, name):
        return f"{self.folder}/{name}", name.rpartition(".")[2]

    def run(self, *argv):
        done = self.host.run(*argv, timeout=60, ok=None)
        return done.rc, done.err.partition("\n")[0]

    def ask(self, *argv):
        return self.host.run(*argv, timeout=60).out

    def access(self, name):
        path, image_format = self.named(name)
        with layers.reach(self.host, Disk(image=Image(path=path, image_format=image_format)), write=True) as access:
            return access

    def image(self, name):
        path, image_format = self.named(name)
        return copier.DiskImage(path=path, image_format=image_format)

    def copy(self, source, name, **how):
        return attempt(lambda: copier.copy_disk(self.host, source, self.image(name), 4 * MIB, **how))

    def create(self, name, mib, **records):
        answer = self.run(*qemu_img.create_argv(*self.named(name), mib * MIB))
        if records:
            self.write(name, **records)
        return answer

    def write(self, name, **records):
        """Write each word at that MiB."""
        with qemu_nbd.open_image(self.host, self.access(name)) as image:
            for word, mib in records.items():
                image.write_if_other(word.encode().ljust(512, b"\0"), mib * MIB)

    def read(self, name):
        """Return the word at each MiB."""
        with qemu_nbd.serve_image(self.host, self.access(name)) as (uri, size):
            image = qemu_nbd.OpenImage(uri)
            words = [image.read(512, at).rstrip(b"\0") for at in range(0, size, MIB)]
            image.disconnect()
        return words

    def info(self, name):
        out = self.ask(*qemu_block_commands.info_argv(self.access(name)))
        parsers = (qemu_img.parse_format, qemu_img.parse_size, qemu_img.parse_backing, qemu_img.parse_bitmaps)
        return [parse(out) for parse in parsers], qemu_img.has_snapshots(out, except_prefix="/")

    def header(self, name):
        head = self.host.read_bytes(self.named(name)[0], limit=qemu_img.HEADER)
        start, end = qemu_img.parse_table(head)
        is_written = any(self.host.read_bytes(self.named(name)[0], limit=end)[start:])
        return qemu_img.parse_header(head), qemu_img.parse_extension(head, qemu_img.BACKING_FORMAT), is_written


def make_and_grow(host, folder):
    images = Images(host, folder)
    for name in ("a.qcow2", "a.raw"):
        path, image_format = images.named(name)
        yield "missing", images.run(*qemu_img.info_argv(path, image_format))
        yield "no folder", images.create(f"missing/{name}", 8)
        yield "create", images.create(name, 8), host.mode_and_owner(path)[0], images.info(name)
        yield "guessed", qemu_img.parse_format(images.ask(*qemu_img.probe_argv(path)))
        images.write(name, one=1, five=5)
        for size in (4 * MIB, 12 * MIB, 12 * MIB):
            yield "resize", images.run(*qemu_img.resize_argv(path, image_format, size)), images.read(name)
        yield "measure", qemu_img.parse_required(images.ask(*qemu_img.measure_argv(image_format, path)))
    yield "other format", images.run(*qemu_img.info_argv(f"{folder}/a.raw", "qcow2"))
    yield "odd size", images.run(*qemu_img.resize_argv(*images.named("a.qcow2"), 13 * MIB + 1))
    for _ in range(2):
        yield "is empty", qemu_img.is_empty(images.ask(*qemu_img.map_argv(*images.named("a.qcow2"))))
        yield "replace", images.create("a.qcow2", 2), images.read("a.qcow2")


def stand_on_another(host, folder):
    images = Images(host, folder)
    images.create("base.raw", 4, one=1, two=2)
    yield "no base", attempt(qemu_img.make_overlay, host, f"{folder}/none", f"{folder}/a.qcow2", 60)
    qemu_img.make_overlay(host, f"{folder}/base.raw", f"{folder}/a.qcow2", 60)
    qemu_img.make_overlay(host, f"{folder}/a.qcow2", f"{folder}/b.qcow2", 60)
    yield "new", images.info("b.qcow2"), images.header("a.qcow2"), images.header("b.qcow2")
    yield "chain", qemu_img.parse_chain(images.ask(*qemu_img.chain_argv(f"{folder}/b.qcow2")))
    images.write("b.qcow2", **{"": 1, "three": 3})
    yield "written", images.header("b.qcow2"), images.read("b.qcow2"), images.read("a.qcow2")
    host.remove(f"{folder}/base.raw")
    yield "base is gone", images.info("b.qcow2"), attempt(images.read, "b.qcow2")


def copy(host, folder):
    images = Images(host, folder)
    images.create("a.qcow2", 4, zero=0, two=2, three=3)
    for name in ("to.qcow2", "to.raw"):
        move = functools.partial(images.copy, images.access("a.qcow2"), name, bandwidth_mib_s=100, is_shared=True)
        yield "missing", move()
        images.create(name, 3)
        yield "too small", move()
        images.create(name, 6, old=1, older=2, beyond=5)
        yield "taken for zeros", move(), images.read(name)
        with qemu_nbd.serve_image(host, images.access("a.qcow2")) as (uri, _size):
            yield "from NBD", images.copy(copier.DiskImage(path=uri, image_format="raw"), name, is_empty=False)
            yield "measure NBD", qemu_img.parse_required(images.ask(*qemu_img.measure_argv("raw", uri)))
        yield "with its zeros", images.read(name)
    for offset in (2 * MIB - 16, 4 * MIB - 16):
        done = host.run(*qemu_io.dump_argv(*images.named("a.qcow2"), offset, 40), timeout=60, ok=None)
        yield "dump", done.rc, qemu_io.parse_dump(done.out)
    with qemu_nbd.open_image(host, images.access("a.qcow2")) as image:
        yield "zeros", image.find_zeros(), attempt(image.read, 512, 4 * MIB)
        image.write_zeros(MIB, 2 * MIB)
    yield "emptied", images.read("a.qcow2")


def copy_with_progress(host, folder):
    images = Images(host, folder)
    seen = []
    images.create("a.qcow2", 4, zero=0, two=2, three=3)
    images.create("to.raw", 4)
    images.copy(images.access("a.qcow2"), "to.raw", on_progress=lambda *done: seen.append(done))
    yield "copied", images.read("to.raw")
    yield "progress", seen[-1], seen == sorted(seen)
    images.create("sliced.qcow2", 5)
    pieces = [copier.Piece(start=0, size=4 * MIB, options=images.access("a.qcow2").options)]
    yield (
        "one slice",
        (list(copier.copy_slices(host, pieces, images.access("sliced.qcow2"), 0)), images.read("sliced.qcow2")),
    )
    flat = qemu_block.format_slice({"driver": "file", "filename": f"{folder}/to.raw"}, 0, 4 * MIB)
    yield "flat extent", qemu_io.parse_dump(images.ask(*qemu_io.dump_argv(qemu_block.format_name(flat), "raw", 0, 8)))
    yield "no source", images.copy(images.image("none.raw"), "to.raw")


def lock(host, folder):
    images = Images(host, folder)
    images.create("empty.raw", 1)
    images.create("base.qcow2", 4)
    qemu_img.make_overlay(host, f"{folder}/base.qcow2", f"{folder}/top.qcow2", 60)
    images.create("a.raw", 4)
    for held, name in (("top.qcow2", "top.qcow2"), ("top.qcow2", "base.qcow2"), ("a.raw", "a.raw")):
        path, image_format = images.named(name)
        for serve in (qemu_nbd.open_image, qemu_nbd.serve_image):
            with serve(host, images.access(held)):
                yield held, name, serve.__name__, images.info(name)
                yield "map", images.run(*qemu_img.map_argv(path, image_format))
                yield "resize", images.run(*qemu_img.resize_argv(path, image_format, 4 * MIB))
                yield "test", images.run(*qemu_io.try_lock_argv(path))
                yield "copy to it", images.copy(images.image("empty.raw"), name)
                yield "second server", attempt(images.write, name)
                yield "copy from it", images.copy(images.image(name), "empty.raw")
                if serve is qemu_nbd.open_image:
                    yield "create", images.create(name, 4)


def examine(host, folder):
    images = Images(host, folder)
    for name, data in (("empty.qcow2", {}), ("a.qcow2", {"one": 1, "two": 2}), ("a.raw", {"one": 1})):
        images.create(name, 4, **data)
        yield name, images.run(*qemu_img.check_argv(*images.named(name)))
    for name in ("empty.qcow2", "a.qcow2"):
        yield name, qemu_img.parse_data_ends(images.ask(*qemu_img.map_argv(*images.named(name))).splitlines())


def snapshot(host, folder):
    images = Images(host, folder)
    images.create("a.qcow2", 4, one=1)
    path = f"{folder}/a.qcow2"
    image = SnapshotImage(host, images.access("a.qcow2"))
    image.create("first")
    images.write("a.qcow2", new=1, two=2)
    images.run(*qemu_img.resize_argv(path, "qcow2", 6 * MIB))
    image.create("second")
    yield "bitmap", [images.run("qemu-img", "bitmap", "--add", path, "b") for _ in range(2)], image.query()
    yield "with a bitmap", images.run("qemu-img", "snapshot", "-a", "first", path)
    yield "unknown", attempt(image.remove, "none"), attempt(image.apply, "none", 0), image.query()
    yield "back", image.apply("first", 5 * MIB), images.read("a.qcow2")
    yield "remove", image.remove("first"), image.apply("second", 0), image.query(), images.read("a.qcow2")


def leave_bitmap_in_use(host, folder):
    images = Images(host, folder)
    images.create("a.qcow2", 4)
    path = f"{folder}/a.qcow2"
    images.run("qemu-img", "bitmap", "--add", path, "b")
    images.write("a.qcow2", one=1)
    yield "closed", "in-use" in images.ask(*qemu_img.info_argv(path, "qcow2"))
    with contextlib.suppress(InterruptedError), qemu_nbd.open_image(host, images.access("a.qcow2")):
        raise InterruptedError
    yield "killed", "in-use" in images.ask(*qemu_img.info_argv(path, "qcow2"))
    yield "resize", images.run(*qemu_img.resize_argv(path, "qcow2", 8 * MIB))
    yield "remove", images.run("qemu-img", "bitmap", "--remove", path, "--", "b"), images.info("a.qcow2")
    yield "resize", images.run(*qemu_img.resize_argv(path, "qcow2", 8 * MIB))


@pytest.mark.parametrize(
    "scenario",
    [make_and_grow, stand_on_another, copy, copy_with_progress, lock, examine, snapshot, leave_bitmap_in_use],
)
def test_the_played_tools_answer_as_the_real_ones(scenario, tmp_path):
    if missing := {"qemu-utils", "python3-libnbd"} & set(missing_parts()):
        pytest.skip(f"needs {', '.join(sorted(missing))}")
    assert_same(run_played(scenario, str(tmp_path)), list(scenario(Host(), str(tmp_path))))
