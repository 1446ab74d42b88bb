"""The controller of a node in a rack: sushy-emulator of OpenStack's sushy-tools, for the real fence_redfish.

Like most real ones it asks for a password, and has a certificate that it has signed itself.
"""

from __future__ import annotations

from kvmha.host import Host
from kvmha.lab import emulators
from kvmha.lab.plan import BMC_PASSWORD, BMC_USER, LabPlan, NodePlan, cache_folder

PORT = 443

FENCING_OPTIONS = {"username": BMC_USER, "password": BMC_PASSWORD, "ssl_insecure": 1}

# The emulator runs its configuration as Python. Its driver "fake" keeps the power in a file; here the chassis has it.
CONFIGURATION = """\
import subprocess

import bcrypt
from sushy_tools.emulator.resources.systems.fakedriver import FakeDriver

FOLDER = {folder!r}
SUSHY_EMULATOR_FAKE_DRIVER = True
SUSHY_EMULATOR_LISTEN_IP = {address!r}
SUSHY_EMULATOR_LISTEN_PORT = {port}
SUSHY_EMULATOR_STATE_DIR = FOLDER + "/state"
SUSHY_EMULATOR_SSL_CERT = SUSHY_EMULATOR_SSL_KEY = FOLDER + "/tls.pem"
SUSHY_EMULATOR_AUTH_FILE = FOLDER + "/users"
SETTINGS = {{"On": ("power", "1"), "ForceOff": ("power", "0"), "ForceRestart": ("reset", "1")}}

with open(SUSHY_EMULATOR_AUTH_FILE, "wb") as users:
    users.write(b"{user}:" + bcrypt.hashpw(b"{password}", bcrypt.gensalt(4)))


def call_chassis(*words):
    return subprocess.run([FOLDER + "/chassis", *words], stdout=subprocess.PIPE, text=True).stdout


FakeDriver.get_power_state = lambda *_: {{"power:0\\n": "Off", "power:1\\n": "On"}}[call_chassis("get", "power")]
FakeDriver.set_power_state = lambda _driver, _system, state: call_chassis("set", *SETTINGS[state])
"""

MAKE_CERTIFICATE = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 3650"


def environment_folder() -> str:
    """Return the virtual environment in which sushy-tools is looked for; Debian has no package of it."""
    return f"{cache_folder()}/sushy-tools"


def find_emulator(host: Host) -> str | None:
    """Return the program sushy-emulator, or None."""
    return host.which(f"{environment_folder()}/bin/sushy-emulator") or host.which("sushy-emulator")


def start(host: Host, plan: LabPlan, node: NodePlan, path: str) -> None:
    """Start a controller by the configuration at that path, beside the script chassis. Raises LabError."""
    folder = path.rpartition("/")[0]
    text = CONFIGURATION.format(folder=folder, address=node.bmc, port=PORT, user=BMC_USER, password=BMC_PASSWORD)
    host.write(path, text, mode=0o600)
    key = f"{folder}/tls.pem"
    host.run(*MAKE_CERTIFICATE.split(), "-subj", f"/CN={node.name}-bmc", "-keyout", key, "-out", key, timeout=30.0)
    log = f"{folder}/redfish.log"
    program = find_emulator(host) or "sushy-emulator"
    emulators.start(host, plan, "env", f"TMPDIR={folder}/state", program, "--config", path, log=log)
    emulators.wait_listening(host, plan, path, f"{node.bmc}:{PORT}", log=log)
