# kvmha for RHEL 9 and 10 (the macro rhel), and SLES 15 and 16 (suse_version). ./dev rpm builds all four, on Debian too, so
# nothing here depends on the builder's distribution: no other macros of it, and no byte code, which each machine makes itself.

%if 0%{?suse_version} >= 1600
%global python_version 3.13
%global suse_python python313
%else
%if 0%{?suse_version}
# Python 3.6 is /usr/bin/python3 there. 3.11 and its libraries come with the module "Python 3".
%global python_version 3.11
%global suse_python python311
%else
%if 0%{?rhel} >= 10
%global python_version 3.12
%else
%global python_version 3.9
%endif
%endif
%endif
%global python python3
%if 0%{?suse_version}
%global python python%{python_version}
%endif
%global library /usr/lib/python%{python_version}/site-packages
# Nothing is to be stripped or compiled.
%global __os_install_post %{nil}
%global agents /usr/lib/ocf/resource.d/kvmha
%global units /usr/lib/systemd/system
# Each package refuses by itself: rpm goes on with the others.
%define upgrade_check %(tar -xOf '%{SOURCE0}' kvmha-%{version}/kvmha/upgrade_check.sh)

Name: kvmha
Version: %{kvmha_version}
Release: 1%{?dist}
Summary: High availability for KVM guests on small Pacemaker clusters
License: Apache-2.0
Source0: kvmha-%{version}.tar.gz
BuildArch: noarch
AutoReqProv: no

%if 0%{?suse_version}
Requires: %{suse_python}-Jinja2 %{suse_python}-PyYAML %{suse_python}-psutil %{suse_python}-rich
Recommends: (fence-agents-ipmilan or fence-agents) crmsh drbd-kmp-default drbd-utils libvirt-daemon-qemu thin-provisioning-tools
Recommends: %{suse_python}-prometheus-client %{suse_python}-pyfuse3
%if 0%{?suse_version} >= 1600
# They are built only for the system's own Python.
Recommends: python3-libguestfs python3-libnbd
%endif
Suggests: nut
%else
# python3-rich is in EPEL.
Requires: python3-jinja2 python3-psutil python3-pyyaml python3-rich
Recommends: device-mapper-persistent-data fence-agents-ipmilan libvirt-daemon-kvm pcs
Recommends: python3-libguestfs python3-libnbd python3-prometheus_client python3-pyfuse3
Suggests: nut-client
%endif
Requires: kvmha-agents = %{version}-%{release}
Requires(pre): /usr/sbin/useradd
Recommends: chrony dnsmasq fuse3 libvirt-client lvm2 nbdkit nftables openssh-server openssl pacemaker restic virt-install xorriso
Suggests: bash-completion fio
# The lab was a part of this package: an upgrade installs both that replace it.
Obsoletes: kvmha < 0.2.0

%description
The command kvmha sets a Pacemaker cluster of two or three hosts up from one
description, and moves, backs up and watches its KVM guests. The resource
agents are in the package kvmha-agents.

%package agents
Summary: Pacemaker's resource agents for KVM guests, addresses and DRBD
AutoReqProv: no
%if 0%{?suse_version}
Requires: iproute2 procps %{suse_python} %{suse_python}-lxml
Recommends: qemu-tools
%if 0%{?suse_version} >= 1600
Requires: %{suse_python}-libvirt-python
%else
# Where a service pack lacks it: python3.11 -m pip install libvirt-python
Recommends: %{suse_python}-libvirt-python
%endif
%else
# The library is installed for one Python.
Requires: python(abi) = %{python_version}
Requires: iproute procps-ng python3 python3-libvirt python3-lxml
Recommends: qemu-img
%endif
Conflicts: kvmha < %{version}-%{release}

%description agents
ocf:kvmha:VirtualDomain runs a guest, ocf:kvmha:FloatingIP an address, and
ocf:kvmha:DRBD a replicated disk. An agent reports a stop only on proof that
nothing runs any more. This package has no timer and no service.

%package lab
Summary: Throw-away clusters to try kvmha on
AutoReqProv: no
Requires: kvmha = %{version}-%{release}
Obsoletes: kvmha < 0.2.0

%description lab
kvmha lab brings up a real Pacemaker cluster with guests on one machine, in
containers or virtual machines. A production host does not need this package.

%package -n cockpit-kvmha
Summary: A page in Cockpit for the daily work with a kvmha cluster
AutoReqProv: no
Requires: cockpit-system kvmha = %{version}-%{release}
Requires(pre): /usr/sbin/groupadd
# That page shuts down and migrates guests without the cluster, which takes that for a failure.
Conflicts: cockpit-machines
Recommends: cockpit-ws sudo
Suggests: novnc

%description -n cockpit-kvmha
Shows whether the cluster is protected, and starts, stops, migrates, backs up
and restores the guests of all nodes, by running kvmha's commands. With novnc
it shows a guest's screen, and without it the serial console.

%prep
%setup -q

%build
# Python needs none.

%install
PYTHON=/usr/bin/%{python}
[ -x "$PYTHON" ] || PYTHON=/usr/bin/python3
export PYTHON PYTHONDONTWRITEBYTECODE=1
"$PYTHON" -c 'import setuptools; setuptools.setup()' --quiet install --root %{buildroot} --no-compile \
    --single-version-externally-managed --prefix /usr --install-lib %{library} --install-scripts /usr/bin --install-data /usr
mv %{buildroot}%{library}/kvmha-%{version}-py*.egg-info %{buildroot}%{library}/kvmha-%{version}.egg-info
packaging/install %{buildroot}
packaging/install-cockpit %{buildroot}
gzip -9n %{buildroot}/usr/share/man/man*/*
mkdir -p %{buildroot}/usr/lib/ocf/lib/kvmha
ln -s %{library}/kvmha %{buildroot}/usr/lib/ocf/lib/kvmha/kvmha
cat > %{buildroot}/usr/bin/kvmha << 'PROGRAM'
#!/usr/bin/python3
import sys
from kvmha.cli.main import main
sys.exit(main())
PROGRAM
# Pacemaker's agents are links, which are the last that an upgrade changes.
mv %{buildroot}%{agents} %{buildroot}/usr/share/kvmha/agents
mkdir %{buildroot}%{agents}
for agent in %{buildroot}/usr/share/kvmha/agents/*; do
    ln -s "/usr/share/kvmha/agents/${agent##*/}" %{buildroot}%{agents}/
done
%if "%{python}" != "python3"
grep -rlE '^(#!|exec )/usr/bin/python3 |^#!/usr/bin/python3$' %{buildroot}/usr/bin %{buildroot}/usr/lib %{buildroot}/usr/share/kvmha/agents |
    xargs sed -i -E 's,^(#!|exec )/usr/bin/python3( |$),\1/usr/bin/%{python}\2,'
%endif
"$PYTHON" packaging/agents_package.py %{library} > agents.paths
sed 's/^/%%exclude /' agents.paths > kvmha.files
sed -n 's,^\(.*\)/__init__\.py$,%%dir \1,p' agents.paths | cat - agents.paths > agents.files

%pre
(
set --
%{upgrade_check}
) || exit
getent passwd kvmha-exporter > /dev/null ||
    useradd --system --user-group --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin kvmha-exporter

%pre agents
(
set --
%{upgrade_check}
) || exit
# A monitor that fails restarts its guest, and one that starts while files are replaced finds half of them. So agents run
# from a copy of the version that goes, until the new one is there whole (posttrans). Up to 0.3.0 the package kvmha had
# the agents, so a first installation may replace them too.
before=/var/lib/kvmha/before-upgrade
if [ -L %{agents}/VirtualDomain ] && [ -d /usr/lib/ocf/lib/kvmha/kvmha ]; then
    rm -rf "$before"
    mkdir -p "$before/resource.d/kvmha" "$before/lib/kvmha"
    cp -aL %{agents}/* "$before/resource.d/kvmha/"
    cp -aL /usr/lib/ocf/lib/kvmha/kvmha "$before/lib/kvmha/"
    for agent in %{agents}/*; do
        # In Python too: an interpreter that was started for the old file may read this one.
        cat > "$agent.kvmha-now" << PROGRAM
#!/usr/bin/%{python} -IS
import posix, sys
posix.execv("/usr/bin/%{python}", ["%{python}", "-IS", "$before/resource.d/kvmha/${agent##*/}", *sys.argv[1:]])
PROGRAM
        chmod 755 "$agent.kvmha-now"
        mv "$agent.kvmha-now" "$agent"
    done
    # Actions under way load parts of themselves late: a migration may take minutes.
    waited=0
    while pgrep -f "^/usr/bin/%{python} -IS %{agents}/" > /dev/null; do
        if [ "$waited" -ge 600 ]; then
            echo "kvmha: an agent's action has been running for 10 minutes (upgrade again when it is over)" >&2
            exit 1
        fi
        [ "$waited" != 5 ] || echo "kvmha: waiting until the agents' actions under way are over" >&2
        sleep 1
        waited=$((waited + 1))
    done
fi

%posttrans agents
# Also where SELinux is off for now: the next relabel takes the contexts from the module.
if [ -e /etc/selinux/config ] && command -v semodule > /dev/null; then
    semodule -X 200 -i /usr/share/kvmha/selinux/kvmha.cil || :
    restorecon -R -i /usr/lib/kvmha /usr/share/kvmha /var/lib/kvmha || :
fi
find %{library}/kvmha -name __pycache__ -prune -exec rm -rf {} +
%{python} -I -m compileall -q %{library}/kvmha > /dev/null || :
for agent in /usr/share/kvmha/agents/*; do
    ln -sf "$agent" "%{agents}/${agent##*/}.kvmha-now"
    mv -T "%{agents}/${agent##*/}.kvmha-now" "%{agents}/${agent##*/}"
done
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
    for unit in libvirtd.service virtqemud.service; do
        ! systemctl --quiet is-active "$unit" || systemctl reload "$unit" || :
    done
    for unit in pacemaker.service pacemaker_remote.service; do
        ! systemctl --quiet is-active "$unit" || systemctl start virt-guest-shutdown.target || :
    done
fi

%posttrans
%{python} -I -m compileall -q %{library}/kvmha > /dev/null || :
# As after an installation of the Debian package: what targets want runs from now on.
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
    for unit in %{units}/timers.target.wants/kvmha-* %{units}/paths.target.wants/kvmha-*; do
        systemctl start "${unit##*/}" || :
    done
    systemctl try-restart kvmha-exporter.service || :
fi

%preun
if [ "$1" = 0 ]; then
    # The cluster may rely on the timers and alerts, and kvmha-agents would refuse only when kvmha adopt --back is gone.
    if systemctl --quiet is-active pacemaker.service 2> /dev/null &&
        timeout 20 cibadmin --query --xpath "//primitive[@provider='kvmha']" > /dev/null 2>&1; then
        echo "kvmha: not removed: the cluster runs here and has resources with kvmha's agents (run kvmha adopt --all --back," \
            "or pcs cluster stop on this node)" >&2
        exit 1
    fi
    [ ! -d /run/systemd/system ] || systemctl stop 'kvmha-*' || :
    find %{library}/kvmha -name __pycache__ -prune -exec rm -rf {} +
fi

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :

%preun agents
if [ "$1" = 0 ]; then
    # Without its agent a guest can be neither monitored nor stopped, and the cluster fences the node.
    if systemctl --quiet is-active pacemaker.service 2> /dev/null &&
        timeout 20 cibadmin --query --xpath "//primitive[@provider='kvmha']" > /dev/null 2>&1; then
        echo "kvmha: not removed: the cluster runs here and has resources with kvmha's agents (run pcs cluster stop on this node)" >&2
        exit 1
    fi
    find %{library}/kvmha -name __pycache__ -prune -exec rm -rf {} +
fi

%postun agents
[ "$1" != 0 ] || semodule -X 200 -r kvmha 2> /dev/null || :
[ ! -d /run/systemd/system ] || systemctl daemon-reload || :

%pre lab
(
set --
%{upgrade_check}
) || exit

%preun lab
[ "$1" != 0 ] || rm -rf %{library}/kvmha/lab/__pycache__

%pre -n cockpit-kvmha
(
set --
%{upgrade_check}
) || exit
getent group kvmha-watchers > /dev/null || groupadd --system kvmha-watchers

%triggerin -n cockpit-kvmha -- novnc
/usr/libexec/cockpit-kvmha/link-novnc

%triggerpostun -n cockpit-kvmha -- novnc
/usr/libexec/cockpit-kvmha/link-novnc

%preun -n cockpit-kvmha
[ "$1" != 0 ] || /usr/libexec/cockpit-kvmha/link-novnc remove

%files -n cockpit-kvmha
%config(noreplace) /etc/sudoers.d/cockpit-kvmha
/usr/libexec/cockpit-kvmha
/usr/share/cockpit/kvmha

%files lab
%{library}/kvmha/lab
/usr/share/kvmha/vagrant

%files agents -f agents.files
%license LICENSE
%dir /etc/kvmha
%dir /usr/lib/kvmha
/usr/lib/ocf/lib/kvmha
%dir %{agents}
%ghost %{agents}/*
%dir /usr/share/kvmha
/usr/share/kvmha/agents
/usr/share/man/man7/*

%files -f kvmha.files
%exclude %{library}/kvmha/lab
%exclude /usr/share/kvmha/agents
%exclude /usr/share/kvmha/vagrant
%license LICENSE
/usr/bin/kvmha
/usr/lib/kvmha
%{library}/kvmha
%{library}/kvmha-*
%{units}/*
/usr/share/bash-completion/completions/kvmha
/usr/share/doc/kvmha
/usr/share/kvmha
/usr/share/man/man[58]/*
