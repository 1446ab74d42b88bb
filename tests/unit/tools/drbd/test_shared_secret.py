"""DRBD's secret is in no message, and a connection that was given up for it is known as such."""

from __future__ import annotations

import pytest

from kvmha.host import CommandFailed, Completed
from kvmha.tools.drbd import configuration, kernel_log, shared_secret

SECRET = shared_secret.derive(b"key" * 64)


def test_each_cluster_has_its_own_secret_of_a_length_that_drbd_takes():
    assert shared_secret.derive(b"yek" * 64) != SECRET
    assert 32 <= len(SECRET) < 64
    assert shared_secret.fingerprint(SECRET) not in SECRET


@pytest.mark.parametrize("rest", ["", " --cram-hmac-alg=sha256"])
def test_a_step_of_drbdadm_that_fails_does_not_show_it(rest):
    err = f"Command 'drbdsetup-84 connect r --shared-secret={SECRET}{rest}' did not terminate within 5 seconds\n"
    error = CommandFailed(Completed(argv=("drbdadm", "adjust", "r"), rc=20, out="", err=err))
    for message in (str(error), configuration.error_message(error.done.err)):
        assert SECRET not in message
        assert "did not terminate within" in message


@pytest.mark.parametrize(
    ("log", "names"),
    [
        ("drbd r: Authentication of peer failed\ndrbd r: Discarding network configuration.\n", ["r"]),
        ("drbd r n2: Authentication of peer failed\n", ["r:n2"]),
        ("drbd r: Authentication of peer failed, trying again.\n", []),
        ("drbd r: Authentication of peer failed\ndrbd r: conn( StandAlone -> Unconnected ) \n", []),
    ],
)
def test_a_wrong_secret_is_no_split_brain(log, names):
    assert kernel_log.parse_mismatched(log, "r") == names
