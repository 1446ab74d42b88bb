"""The script that removes a dead volume group. contract/test_dead_groups.py has real devices."""

from __future__ import annotations

import subprocess

from kvmha.features.apply import dead_groups


def test_the_pool_is_checked_again_before_it_is_removed(tmp_path):
    for name, body in {"dmsetup": "echo vg0-pool_tdata", "dd": "", "pvs": ""}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\ncase $1 in table) exit ;; esac\n{body}\n")
        (tmp_path / name).chmod(0o755)
    script = dead_groups.REMOVE.replace("/run/kvmha", str(tmp_path)).replace('"/dev/', f'"{tmp_path}/')
    env = {"PATH": f"{tmp_path}:/usr/bin:/bin", "LVM_SYSTEM_DIR": str(tmp_path)}
    done = subprocess.run(["sh", "-c", script, "sh", "vg0", "vg0/pool"], env=env, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (1, b"vg0/pool works again\n")
