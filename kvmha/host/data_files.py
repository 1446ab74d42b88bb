"""Find the data files: in the checkout, or where pip or the system's package has installed them."""

from __future__ import annotations

import os
import sys
import sysconfig

from kvmha.errors import UserError
from kvmha.remedy import about


def find_folder(name: str) -> str:
    """Return the path of a folder of data files. Raises UserError if it is not installed."""
    checkout = os.path.abspath(f"{__file__}/../../..")
    # Debian's pip installs below /usr/local, which sysconfig knows and sys.prefix does not.
    shares = [f"{prefix}/share/kvmha" for prefix in (sysconfig.get_path("data"), sys.prefix, "/usr")]
    places = [f"{place}/{name}" for place in (checkout, *shares)]
    for place in places:
        if os.path.isdir(place):
            return place
    raise UserError(about(name, f"not found in {', '.join(dict.fromkeys(places))} (install kvmha again)"))
