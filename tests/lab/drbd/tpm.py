"""A secret that the lab's guest keeps in its TPM, by commands of the TPM 2.0 specification, part 3."""

from __future__ import annotations

from tests.lab.drbd.writer import say

DEFINE_SPACE = "0000012a"
WRITE = "00000137"
READ = "0000014e"
OWNER = "40000001"
INDEX = "01500016"
EMPTY_PASSWORD = "00000009" + "40000009" + "0000" + "00" + "0000"
SIZE = 16

SUCCESS = "00000000"
DEFINED_ALREADY = "0000014c"


def write_secret(pair, secret):
    """Have the guest write 16 bytes into its TPM."""
    public = f"000e{INDEX}000b000600060000{SIZE:04x}"
    assert _call(pair, DEFINE_SPACE, OWNER, f"0000{public}")[0] in (SUCCESS, DEFINED_ALREADY)
    assert _call(pair, WRITE, OWNER + INDEX, f"{SIZE:04x}{secret.hex()}0000")[0] == SUCCESS


def read_secret(pair):
    """Return these bytes; None from a TPM that does not have them."""
    code, rest = _call(pair, READ, OWNER + INDEX, f"{SIZE:04x}0000")
    return bytes.fromhex(rest)[6 : 6 + SIZE] if code == SUCCESS else None


def _call(pair, command, handles, parameters):
    body = command + handles + EMPTY_PASSWORD + parameters
    answer = say(pair, "tpm", f"8002{len(body) // 2 + 6:08x}{body}")
    assert answer.startswith("tpm "), answer
    return answer[16:24], answer[24:]
