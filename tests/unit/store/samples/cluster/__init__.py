"""For each release the texts of its node attributes by NAME, and of its properties by BLOCK/NAME."""

from __future__ import annotations

import json
from pathlib import Path
from urllib.parse import quote, unquote

from kvmha.actions.command_frame.claims import NodeClaims
from kvmha.actions.images.catalog import Image
from kvmha.features.reconcile.cause_alerts import Waits
from kvmha.policy.backups.backup_records import BackupRecord, ProofRecord, UpkeepRecord
from kvmha.policy.disks.disk_places import DiskRecord
from kvmha.policy.disks.pools import PoolDisk
from kvmha.policy.drbd.replica_comparison import ReplicaComparison
from kvmha.policy.guests.firmware_copies import FirmwareRecord
from kvmha.policy.maintenance.update_run import UpdateRun
from kvmha.policy.protection.alarms import Drill, Ledger
from kvmha.policy.sites.site import Pull, Replica
from kvmha.policy.sites.site_switch import Absence
from kvmha.storage.left_disks import LeftDisks
from kvmha.store import attributes, blocks
from kvmha.store.row import unpack

FOLDER = Path(__file__).parent

ROWS = {
    **{row.place: row for row in attributes.ALL},
    **{f"{row.place}/{row.name_of()}": row for row in blocks.ALL},
}

JSON_ROWS = {key: row for key, row in ROWS.items() if row.record not in ("", "text")}

CLASSES = (
    *(Absence, BackupRecord, DiskRecord, FirmwareRecord, Image, LeftDisks, NodeClaims, PoolDisk, ProofRecord, Pull),
    *(Replica, ReplicaComparison, UpdateRun, UpkeepRecord, Drill, Ledger, Waits, dict, list),
)
# A node's facts have a reader of their own.
RECORDS = {"NodeReport": dict, **{each.__name__: each for each in CLASSES}}


def read_all():
    """Return release, key and text of each sample, the oldest first."""
    releases = sorted(FOLDER.glob("*.json"), key=lambda file: [part.zfill(4) for part in file.stem.split(".")])
    return [(file.stem, *sample) for file in releases for sample in json.loads(file.read_text()).items()]


def find_key(sample_key):
    """Return the key of a sample's row."""
    return max(key for key in ROWS if sample_key == key or (key.endswith("-") and sample_key.startswith(key)))


def _unquote(row, text):
    return unquote(text) if row is attributes.BRIDGES else text.replace("'", '"') if row is attributes.CLAIMS else text


def parse_json(key, text):
    """Return the JSON of a sample."""
    row = ROWS[find_key(key)]
    return json.loads(unpack(text) if row.zlib_level else _unquote(row, text))


def store_again(key, text):
    """Return what the present code stores for the value of a sample."""
    row = JSON_ROWS.get(find_key(key))
    if row is None:
        return text
    again = row.render(row.parse(_unquote(row, text), RECORDS[row.record]))
    if row is attributes.CLAIMS:
        return again.replace("'", "\\u0027").replace('"', "'")
    return quote(again, safe="[]{}:,") if row is attributes.BRIDGES else again
