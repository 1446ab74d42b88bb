---
- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ item.value }}"
    dest: /var/cache/{{ item.key }}.deb
    mode: "0644"
  loop: "{{ {'kvmha': kvmha_package, 'kvmha-agents': kvmha_agents_package} | dict2items }}"
  when: kvmha_package.endswith('.deb')

# The module apt installs a file without what it recommends, and libvirt's service is among that.
- name: Install the packages from the files
  ansible.builtin.command:
    cmd: apt-get install --yes --install-recommends -o DPkg::Lock::Timeout=300 /var/cache/kvmha.deb /var/cache/kvmha-agents.deb
  environment: {DEBIAN_FRONTEND: noninteractive, LC_ALL: C}
  register: kvmha_installed
  changed_when: "'Setting up ' in kvmha_installed.stdout"
  when: kvmha_package.endswith('.deb')

- name: Install the package from a repository
  ansible.builtin.package:
    name: "{{ kvmha_package }}"
  when: not kvmha_package.endswith('.deb')

- name: Look for kvmha
  ansible.builtin.stat:
    path: /usr/bin/kvmha
  register: kvmha_program

# With --check, a host without kvmha has nothing yet to compare.
- name: Prepare the host
  when: kvmha_program.stat.exists
  block:
    - name: Write cluster.yaml
      ansible.builtin.template:
        src: "{{ kvmha_description }}"
        dest: /etc/kvmha/cluster.yaml
        mode: "0600"
      # It has passwords.
      diff: false

    - name: Put the certificates in place
      ansible.builtin.copy:
        src: "{{ kvmha_certificates }}/{{ kvmha_node }}/etc/"
        dest: /etc/
        mode: preserve
      diff: false
      when: kvmha_certificates | length > 0

    - name: Write the host's other files
      ansible.builtin.shell:
        cmd: |
          set -e
          kvmha cluster render /etc/kvmha/cluster.yaml --out /var/lib/kvmha/files >/dev/null
          cd /var/lib/kvmha/files
          sh node.sh
          sh libvirt/setup.sh
      register: kvmha_files
      changed_when: kvmha_files.stdout | length > 0

- name: Apply cluster.yaml
  ansible.builtin.include_tasks: "{{ 'diff' if ansible_check_mode else 'apply' }}.yml"
  when: kvmha_program.stat.exists
