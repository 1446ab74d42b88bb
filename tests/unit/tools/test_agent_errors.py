"""The errors of fence agents. The texts are recorded from fence-agents 4.12.1, against the lab's rack."""

from __future__ import annotations

import pytest

from kvmha.host import Completed
from kvmha.policy.fencing.fencing_proof import SAID_LIMIT
from kvmha.tools.fencing.agent_errors import describe_failure

REQUESTS = (
    "Failed: send_get_request: HTTPSConnectionPool(host='10.77.9.11', port=443): Max retries exceeded with url: "
    "/redfish/v1 (Caused by {})"
)
CERTIFICATE = (
    "SSLError(SSLCertVerificationError(1, '[SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed: self-signed "
    "certificate (_ssl.c:992)'))"
)
NO_ROUTE = (
    "NewConnectionError('<urllib3.connection.HTTPSConnection object at 0x7f22cfa18c90>: Failed to establish a new "
    "connection: [Errno 113] No route to host')"
)
TRACEBACK = """\
Traceback (most recent call last):
  File "/usr/sbin/fence_redfish", line 100, in find_systems_resource
    for member in data[u'Members']:
                  ~~~~^^^^^^^^^^^^
KeyError: 'Members'
"""
NO_OUTLET = (
    "Returned 2: Error in packet\nReason: (noSuchName) There is no such variable name in this MIB.\n"
    "Failed object: .1.3.6.1.4.1.318.1.1.4.4.2.1.3.9\n\n"
)


def logged(text):
    return f"2027-01-03 09:04:49,382 ERROR: {text}\n\n2027-01-03 09:04:49,383 ERROR: Please use '-h' for usage\n\n"


def describe(err, **params):
    return describe_failure(Completed(argv=("fence_redfish",), rc=1, out="", err=err), params)


@pytest.mark.parametrize(
    ("err", "start", "end"),
    [
        (logged(REQUESTS.format(CERTIFICATE)), "[SSL: CERTIFICATE_VERIFY_FAILED] certificate", "set ssl_insecure=1)"),
        (logged(REQUESTS.format(NO_ROUTE)), "[Errno 113]", "No route to host"),
        (TRACEBACK, "KeyError: 'Members'", "(check username and password)"),
        (logged("Unable to get PowerState: https://10.77.9.11:443/"), "Unable to get", "username and password)"),
        (logged("Returned 1: Timeout: No Response from 10.77.9.32:161\n"), "Returned 1: Timeout", "ip and community)"),
        (logged(NO_OUTLET), "Returned 2: Error in packet Reason: (noSuchName)", "community may write)"),
    ],
    ids=["certificate", "no-mains", "password", "password-with-uri", "community", "outlet"],
)
def test_the_first_error_is_shown_with_what_to_check(err, start, end):
    message = describe(err)
    assert message.startswith(f"exited with 1: {start}")
    assert message.endswith(end)
    assert len(f"fence_apc_snmp {message}") <= SAID_LIMIT


def test_a_warning_is_not_the_error_and_an_agent_may_be_silent():
    assert describe("2027-01-03 09:04:49,381 WARNING: Ignoring unknown option\n" + logged("lost")).endswith(": lost")
    assert describe("") == "exited with 1"


def test_a_password_is_hidden_before_the_text_is_cut():
    assert "open" not in describe(logged("x" * 125 + "open  sesame"), password="open  sesame")
