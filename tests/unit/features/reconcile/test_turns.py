"""A guest whose repair fails holds up no other."""

from __future__ import annotations

import pytest

from kvmha.errors import UserError
from kvmha.features.reconcile import blocked_guests
from kvmha.tools.libvirt import LibvirtError


def test_a_guest_is_resumed_after_one_whose_libvirt_fails(mocker):
    guests = [mocker.Mock(), mocker.Mock()]
    context = mocker.Mock()
    mocker.patch.object(blocked_guests, "list_guests_on", return_value=guests)
    mocker.patch.object(blocked_guests, "_find_paused_process", return_value=7)
    mocker.patch.object(blocked_guests.consent, "may_act", return_value=True)
    mocker.patch.object(blocked_guests.state_file, "read", return_value={"pid": "7"})
    mocker.patch.object(blocked_guests, "_may_go_on", side_effect=[LibvirtError("does not answer"), True])
    with pytest.raises(UserError, match="does not answer"):
        blocked_guests.resume_blocked_guests(context, mocker.Mock())
    assert [each.libvirt().resume_after_io_error.call_count for each in guests] == [0, 1]
