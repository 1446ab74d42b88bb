"""The commands of vagrant/README.md, which are typed on the machine itself."""

from __future__ import annotations

import re
import shlex
import sys

from tests.lab import typed_page

COMMAND = re.compile(r"^ {4}(\S.*?)(?: +# .*)?$", re.MULTILINE)


def read_commands(checkout, title):
    """Return the commands of a section, up to the next heading."""
    section = typed_page.section((checkout / "vagrant/README.md").read_text(), title)
    return COMMAND.findall(section.partition("\n## ")[0])


def define_kvmha(checkout):
    """Return the line for a shell by which kvmha is that of the checkout."""
    return f'kvmha() {{ PYTHONPATH={shlex.quote(str(checkout))} {shlex.quote(sys.executable)} -m kvmha "$@"; }}\n'
