"""The operations of a keeper that start a copy of the guest, whose writes are thrown away."""

from __future__ import annotations

import shlex

from kvmha.store.files import SITE_YAML
from tests.zoo.animals import FOLDER

SITE = """\
name: lyon
backup: {{repository: {folder}/standby/copy, password_file: {folder}/password}}
site: {{of: {cluster}, repository: {folder}/repository, password_file: {folder}/password,
       folder: {folder}/standby/disks, unencrypted: {unencrypted}}}
"""


class Copies:
    """A part of Keeper."""

    def guest_try(self):
        (row,) = self.ask("guest", "try", self.name, "--for", "0s")["copies"]
        assert row["start"]["state"] == "booted", row

    def rehearse(self):
        """Have the guest's node be a single machine that stands by, while the guest is stopped."""
        cluster = self.kvmha("cluster", "show").out.partition("cluster: ")[2].split()[0]
        self.place.stop(self.name)
        try:
            self.describe_standby(cluster, unencrypted="no")
            if self.animal.is_encrypted:
                assert "would be stored unencrypted" in self.kvmha("site", "pull", self.name, code=1).err
                self.sh("test ! -e standby/disks")
                self.describe_standby(cluster, unencrypted="yes")
            self.kvmha("site", "pull", self.name)
            before = self.sh("sha256sum standby/disks/*")
            self.kvmha("site", "rehearse")
            assert self.sh("sha256sum standby/disks/*") == before
        finally:
            self.sh(f"rm -rf standby {SITE_YAML.path} /var/lib/kvmha/site")
        self.place.start(self.name)

    def describe_standby(self, cluster, unencrypted):
        text = shlex.quote(SITE.format(folder=FOLDER, cluster=cluster, unencrypted=unencrypted))
        self.sh(f"mkdir -p standby /etc/kvmha; printf %s {text} > {SITE_YAML.path}")
