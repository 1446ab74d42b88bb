"""Frames that the kernel picks out by an Ethernet address, and the address from which they come."""

from __future__ import annotations

import socket

import pytest

from kvmha.tools.network import link_frames

MAC = bytes.fromhex("525400000007")
OTHER = bytes.fromhex("525400000008")
ALL = b"\xff" * 6
IPV4 = b"\x08\x00" + bytes(12) + socket.inet_aton("192.0.2.7") + socket.inet_aton("192.0.2.1")
ARP = b"\x08\x06" + bytes(14) + socket.inet_aton("192.0.2.8") + bytes(10)


@pytest.mark.parametrize(
    ("place", "frame", "passes"),
    [
        (link_frames.SENDER, OTHER + MAC + IPV4, True),
        (link_frames.SENDER, MAC + OTHER + IPV4, False),
        (link_frames.RECEIVER, MAC + OTHER + IPV4, True),
        (link_frames.RECEIVER, ALL + MAC + IPV4, False),
        (link_frames.RECEIVER, b"\x02" + MAC[1:] + OTHER + IPV4, False),
    ],
)
def test_the_kernel_lets_only_frames_of_that_address_through(place, frame, passes):
    sender, receiver = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with sender, receiver:
        link_frames.attach_filter(receiver, MAC, place)
        sender.send(frame)
        if passes:
            assert receiver.recv(2048) == frame
        else:
            with pytest.raises(BlockingIOError):
                receiver.recv(2048, socket.MSG_DONTWAIT)


@pytest.mark.parametrize(
    ("frame", "address"),
    [
        (ALL + MAC + IPV4, "192.0.2.7"),
        (ALL + MAC + ARP, "192.0.2.8"),
        (ALL + MAC + ARP.replace(socket.inet_aton("192.0.2.8"), bytes(4)), ""),
        (ALL + MAC + b"\x86\xdd" + bytes(40), ""),
        (ALL + MAC, ""),
    ],
)
def test_the_address_of_a_sender_is_read(frame, address):
    assert link_frames.sender_address(frame) == address
