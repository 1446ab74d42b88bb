"""Frames on a link of this node that are from or for one Ethernet address, as the kernel picks them out (packet(7))."""

from __future__ import annotations

import _socket
import struct

# Where a frame has the address that is compared.
SENDER = 6
RECEIVER = 0

_ALL_PROTOCOLS = 0x0003
_IPV4 = b"\x08\x00"
_ARP = b"\x08\x06"
_SO_ATTACH_FILTER = 26
_SOL_PACKET = 263
_IGNORE_OUTGOING = 23
# asm-generic/socket.h, linux/socket.h, linux/if_packet.h (since Linux 4.20) and linux/bpf_common.h.
_LOAD_WORD = 0x20
_LOAD_HALF = 0x28
_IF_EQUAL = 0x15
_RETURN = 0x06

_LENGTH = 64
"""Bytes of a frame that are read."""


class FrameCapture:
    """The frames that come in on a link from now on; what this node itself sends there does not count.

    Raises OSError if the link has gone.
    """

    def __init__(self, link: str, mac: bytes, place: int) -> None:
        # Nothing comes in before it is bound, and the filter is there by then.
        self._raw = _socket.socket(_socket.AF_PACKET, _socket.SOCK_RAW | _socket.SOCK_CLOEXEC, 0)
        try:
            attach_filter(self._raw, mac, place)
            # They could fill the queue, and come faster than they are read.
            self._raw.setsockopt(_SOL_PACKET, _IGNORE_OUTGOING, 1)
            self._raw.bind((link, _ALL_PROTOCOLS))
        except OSError:
            self._raw.close()
            raise

    def next_frame(self, seconds: float) -> bytes | None:
        """Return the next frame, or None if none comes within that time."""
        import select

        poll = select.poll()
        poll.register(self._raw.fileno(), select.POLLIN)
        return self._raw.recv(_LENGTH) if poll.poll(seconds * 1000) else None

    def count(self, most: int = 1000) -> int:
        """Return how many have come since the last call."""
        number = 0
        while number < most and self.next_frame(0.0) is not None:
            number += 1
        return number

    def close(self) -> None:
        """Let go of the link."""
        self._raw.close()


def sender_address(frame: bytes) -> str:
    """Return the IPv4 address from which a frame says that it comes; empty if it has none."""
    if frame[12:14] == _ARP and len(frame) >= 32:
        packed = frame[28:32]
    elif frame[12:14] == _IPV4 and len(frame) >= 30:
        packed = frame[26:30]
    else:
        return ""
    # Who asks for an address has none yet.
    return _socket.inet_ntop(_socket.AF_INET, packed) if any(packed) else ""


def mac_filter(mac: bytes, place: int) -> bytes:
    """Return the program that lets a frame through if it has an address at that place."""
    steps = (
        (_LOAD_WORD, 0, 0, place + 2),
        (_IF_EQUAL, 0, 3, int.from_bytes(mac[2:], "big")),
        (_LOAD_HALF, 0, 0, place),
        (_IF_EQUAL, 0, 1, int.from_bytes(mac[:2], "big")),
        (_RETURN, 0, 0, _LENGTH),
        (_RETURN, 0, 0, 0),
    )
    return b"".join(struct.pack("=HBBI", *step) for step in steps)


def attach_filter(raw: _socket.socket, mac: bytes, place: int) -> None:
    """Have the kernel drop all frames but those that have an address at that place. Raises OSError."""
    import ctypes

    program = mac_filter(mac, place)
    memory = ctypes.create_string_buffer(program, len(program))
    raw.setsockopt(
        _socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("@HP", len(program) // 8, ctypes.addressof(memory))
    )
