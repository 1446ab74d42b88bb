---
# A .deb file beside the playbook, or the name of a package that the hosts find in their own repositories.
kvmha_package: kvmha

# With a .deb file: the file of kvmha-agents.
kvmha_agents_package: "{{ kvmha_package | regex_replace('kvmha(?=[^/]*$)', 'kvmha-agents') }}"

# The template of cluster.yaml, beside the playbook or in its folder templates.
kvmha_description: cluster.yaml

# The folder with the certificates of all hosts, which libvirt/certificates.sh has made. Empty: they are in place.
kvmha_certificates: ""

# The password that the user hacluster has on every host. It is needed until the cluster exists.
kvmha_hacluster_password: ""

# Options of kvmha cluster apply, such as [--allow-restart].
kvmha_apply_options: []

# The host's name in cluster.yaml.
kvmha_node: "{{ inventory_hostname }}"
