"""fio: how long a read takes, and a write until it is on the disk (fio(1))."""

from __future__ import annotations

from kvmha.host import Host

RUNTIME_S = 30


def measure_argv(path: str) -> tuple[str, ...]:
    """Return the command that writes blocks of 4 KiB to a file of its own, each of them durably, and removes it."""
    return (
        "fio",
        "--name=kvmha",
        _filename(path),
        "--size=16m",
        "--rw=randwrite",
        "--bs=4k",
        "--ioengine=sync",
        "--fdatasync=1",
        "--time_based",
        f"--runtime={RUNTIME_S}",
        "--unlink=1",
        "--output-format=json",
    )


def measure_sync_ms(host: Host, path: str) -> float:
    """Return after how many milliseconds 99 of 100 writes are on the disk. Raises CommandError, ValueError."""
    return parse_sync_ms(host.run(*measure_argv(path), timeout=RUNTIME_S + 30.0).out)


def parse_sync_ms(text: str) -> float:
    """Read that from fio's JSON. Raises ValueError."""
    return _parse_99th_ms(text, "sync", "lat_ns", "synchronisation")


def measure_read_ms(host: Host, device: str) -> float:
    """Return after how many milliseconds 99 of 100 reads of 4 KiB are finished. Raises CommandError, ValueError."""
    argv = (
        "fio",
        "--readonly",
        "--name=kvmha",
        _filename(device),
        "--rw=randread",
        "--bs=4k",
        "--direct=1",
        "--norandommap",
        "--time_based",
        f"--runtime={RUNTIME_S}",
        "--output-format=json",
    )
    return _parse_99th_ms(host.run(*argv, timeout=RUNTIME_S + 30.0).out, "read", "clat_ns", "reading")


def _filename(path: str) -> str:
    # For fio a colon separates two files.
    return "--filename=" + path.replace(":", "\\:")


def _parse_99th_ms(text: str, section: str, field: str, what: str) -> float:
    import json

    try:
        return float(json.loads(text)["jobs"][0][section][field]["percentile"]["99.000000"]) / 1e6
    except (IndexError, KeyError, TypeError):
        raise ValueError(f"fio: no times of {what} in its output") from None
