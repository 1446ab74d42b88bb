"""The constants and the error of libvirt's binding, as far as they are played."""

from __future__ import annotations

GROUPS = {
    "CONNECT": {
        "GET_ALL_DOMAINS_STATS_NOWAIT": 1 << 29, "LIST_DOMAINS_ACTIVE": 1, "LIST_NETWORKS_ACTIVE": 2,
        "LIST_STORAGE_POOLS_ACTIVE": 2, "BASELINE_CPU_EXPAND_FEATURES": 1,
    },
    "DOMAIN": {
        "AFFECT_LIVE": 1, "BLOCK_JOB_ABORT_PIVOT": 2, "BLOCK_RESIZE_BYTES": 1, "CONTROL_OCCUPIED": 2,
        "DIRTYRATE_MEASURED": 2, "JOB_STATS_COMPLETED": 1, "JOB_STATS_KEEP_COMPLETED": 2, "METADATA_ELEMENT": 2,
        "PAUSED": 3, "PAUSED_USER": 1, "REBOOT_ACPI_POWER_BTN": 1, "START_AUTODESTROY": 2, "START_PAUSED": 1,
        "XML_INACTIVE": 2, "XML_MIGRATABLE": 8, "XML_SECURE": 1,
    },
    "DOMAIN_BLOCK_COPY": {"BANDWIDTH": "bandwidth", "REUSE_EXT": 2, "SYNCHRONOUS_WRITES": 8, "TRANSIENT_JOB": 4},
    "DOMAIN_CHECKPOINT": {"CREATE_REDEFINE": 1, "CREATE_REDEFINE_VALIDATE": 4, "DELETE_METADATA_ONLY": 2},
    "DOMAIN_DEVICE_MODIFY": {"FORCE": 4},
    "DOMAIN_INTERFACE_ADDRESSES_SRC": {"ARP": 2, "LEASE": 0},
    "DOMAIN_DISK_ERROR": {"NO_SPACE": 2, "UNSPEC": 1},
    "DOMAIN_LIFECYCLE": {"ACTION_DESTROY": 0, "ACTION_RESTART": 1, "CRASH": 2, "POWEROFF": 0, "REBOOT": 1},
    "DOMAIN_SHUTDOWN": {"ACPI_POWER_BTN": 1, "GUEST_AGENT": 2, "INITCTL": 4, "PARAVIRT": 16, "SIGNAL": 8},
    "DOMAIN_STATS": {
        "BALLOON": 4, "BLOCK": 32, "CPU_TOTAL": 2, "DIRTYRATE": 512, "INTERFACE": 16, "IOTHREAD": 128, "STATE": 1,
        "VCPU": 8,
    },
    "DOMAIN_UNDEFINE": {"CHECKPOINTS_METADATA": 16, "KEEP_NVRAM": 8, "KEEP_TPM": 64, "SNAPSHOTS_METADATA": 2},
    "ERR": {
        "AGENT_UNRESPONSIVE": 86, "AUTH_UNAVAILABLE": 94, "BLOCK_COPY_ACTIVE": 83, "CHECKPOINT_INCONSISTENT": 109,
        "CONFIG_UNSUPPORTED": 67, "INTERNAL_ERROR": 1, "INVALID_ARG": 8, "INVALID_CONN": 6, "MIGRATE_UNSAFE": 81,
        "HOOK_SCRIPT_FAILED": 70,
        "NO_CONNECT": 5, "NO_DOMAIN": 42, "NO_DOMAIN_BACKUP": 104, "NO_DOMAIN_CHECKPOINT": 103,
        "NO_DOMAIN_METADATA": 80, "NO_NAME": 21, "NO_NETWORK": 43, "NO_NWFILTER": 62, "NO_SECRET": 66,
        "NO_STORAGE_POOL": 49, "NO_STORAGE_VOL": 50, "NO_SUPPORT": 3, "OPERATION_ABORTED": 78, "OPERATION_DENIED": 29,
        "OPERATION_FAILED": 9, "OPERATION_INVALID": 55, "OPERATION_TIMEOUT": 68, "OPERATION_UNSUPPORTED": 84,
        "RPC": 39, "STORAGE_VOL_EXIST": 90, "SYSTEM_ERROR": 38, "XML_DETAIL": 35, "XML_ERROR": 27,
    },
    "FROM": {
        "DOMAIN": 20, "NETWORK": 19, "NONE": 0, "NWFILTER": 33, "QEMU": 10, "REMOTE": 13, "RPC": 7, "SECRET": 30,
        "CPU": 31, "HOOK": 34, "STORAGE": 18,
    },
    "MIGRATE": {
        "ABORT_ON_ERROR": 4096, "AUTO_CONVERGE": 8192, "COMPRESSED": 2048, "LIVE": 1, "NON_SHARED_DISK": 64,
        "NON_SHARED_INC": 128, "NON_SHARED_SYNCHRONOUS_WRITES": 1 << 18, "PARALLEL": 1 << 17,
        "PARAM_BANDWIDTH": "bandwidth", "PARAM_URI": "migrate_uri", "PEER2PEER": 2, "PERSIST_DEST": 8,
        "POSTCOPY": 32768, "TLS": 65536, "TUNNELLED": 4, "UNSAFE": 512,
    },
    "NODE": {"MEMORY_STATS_ALL_CELLS": -1},
    "STORAGE": {"POOL_CREATE_WITH_BUILD": 1, "VOL_DOWNLOAD_SPARSE_STREAM": 1, "VOL_UPLOAD_SPARSE_STREAM": 1},
}  # fmt: skip

CONSTANTS = {f"VIR_{group}_{name}": value for group, values in GROUPS.items() for name, value in values.items()}

PREFIXES = {
    "AGENT_UNRESPONSIVE": "Guest agent is not responding", "BLOCK_COPY_ACTIVE": "block copy still active",
    "CONFIG_UNSUPPORTED": "unsupported configuration", "INTERNAL_ERROR": "internal error",
    "INVALID_ARG": "invalid argument", "MIGRATE_UNSAFE": "Unsafe migration", "NO_DOMAIN": "Domain not found",
    "NO_DOMAIN_BACKUP": "Domain backup job id not found", "NO_DOMAIN_METADATA": "metadata not found",
    "NO_NETWORK": "Network not found", "NO_NWFILTER": "Network filter not found", "NO_SECRET": "Secret not found",
    "NO_STORAGE_POOL": "Storage pool not found", "NO_STORAGE_VOL": "Storage volume not found",
    "OPERATION_ABORTED": "operation aborted", "OPERATION_DENIED": "operation forbidden",
    "OPERATION_FAILED": "operation failed", "OPERATION_INVALID": "Requested operation is not valid",
    "OPERATION_TIMEOUT": "Timed out during operation", "OPERATION_UNSUPPORTED": "Operation not supported",
    "HOOK_SCRIPT_FAILED": "Hook script execution failed", "XML_ERROR": "XML error",
}  # fmt: skip
"""What libvirt writes before the message of an error (src/util/virerror.c)."""


class libvirtError(Exception):
    """``kind`` and ``origin`` are the ends of the names of VIR_ERR_ and VIR_FROM_."""

    def __init__(self, kind, message, origin="QEMU"):
        super().__init__(kind, message, origin)
        self.kind = kind
        self.message = message
        self.origin = origin

    def __str__(self):
        return f"{PREFIXES[self.kind]}: {self.message}" if self.kind in PREFIXES else self.message

    def get_error_code(self):
        return GROUPS["ERR"][self.kind]

    def get_error_domain(self):
        return GROUPS["FROM"][self.origin]


def refused_by_qemu(command, error):
    """Return the error for a command of the monitor, whose answer lacks QEMU's hint."""
    return libvirtError("INTERNAL_ERROR", f"unable to execute QEMU command '{command}': {str(error).splitlines()[0]}")
