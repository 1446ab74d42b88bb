"""The played programs that start another one, or look at a file, beside the real ones."""

from __future__ import annotations

import re

from kvmha.host import Host
from kvmha.tools import openssl
from kvmha.tools.linux import stat
from tests.sim.contract.two_hosts import assert_same, run_played

SCRIPTS = """\
env --chdir=/ A=1 sh -c 'echo "$A"; ls -d etc; exit 3'
timeout 60 sh -c 'echo in time; exit 3'
timeout 0.1 sleep 60
nice -n 10 ionice --class 3 setsid --wait setpriv --pdeathsig TERM sh -c 'echo through; exit 3'
flock "$0/lock" sh -c 'echo held; exit 3'
flock "$0/lock" flock --nonblock "$0/lock" echo twice
flock "$0/lock" flock --wait 0.1 --conflict-exit-code 75 "$0/lock" echo twice
flock "$0/lock" flock --shared --nonblock "$0/lock" true
flock --shared --nonblock "$0/lock" true
flock "$0/missing/lock" echo held
stat --format='%s %a %n' -- "$0/file"
stat --dereference --format='%t %T' "$0/file"
stat --format=%Y -- "$0/missing"
sysctl --quiet --load="$0/missing"
""".splitlines()

CLOCKS = ("date +%s.%N", 'stat --format=%y "$0/file"')
"""Only the form of their answers is compared."""


def programs(host, folder):
    host.write(f"{folder}/file", "twelve bytes", 0o640)
    for script in SCRIPTS:
        done = host.run("sh", "-c", script, folder, timeout=60, ok=None)
        yield script, done.rc, done.out, done.err
    done = host.run(*stat.file_system_argv(f"{folder}/missing"), timeout=60, ok=None)
    yield "no file system", done.rc, done.out, done.err
    for script in CLOCKS:
        done = host.run("env", "TZ=UTC", "sh", "-c", script, folder, timeout=60)
        yield script, re.sub(r"\d", "0", done.out)
    hashes = [openssl.hash_password(host, "-pass wörd$") for _ in range(2)]
    yield "hashes", len(set(hashes)), [bool(re.fullmatch(r"\$6\$[./\w]{16}\$[./\w]{86}", each)) for each in hashes]


def test_the_played_programs_end_as_the_real_ones(tmp_path):
    assert_same(run_played(programs, str(tmp_path)), list(programs(Host(), str(tmp_path))))
