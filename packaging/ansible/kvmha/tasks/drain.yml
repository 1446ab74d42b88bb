---
- name: Move all guests away, and put the host into standby
  ansible.builtin.command: kvmha drain {{ kvmha_node }} {{ '--dry-run' if ansible_check_mode else '' }}
  register: kvmha_drain
  changed_when: kvmha_drain.rc == 0
  failed_when: kvmha_drain.rc != 0 and 'already in standby' not in kvmha_drain.stderr
  check_mode: false

# A drain that was interrupted has left this to the cluster.
- name: Wait until the cluster has emptied a host that was in standby
  ansible.builtin.command: crm_resource --wait --timeout=15
  register: kvmha_wait
  # Beside a guest that has had a reduced service (190) it may wait in vain, and then lists recurring monitors at most.
  failed_when: kvmha_wait.rc not in [0, 124] or kvmha_wait.stdout is search('Action (?!.*_monitor_[1-9][0-9]*[^0-9_])')
  until: kvmha_wait is succeeded
  retries: 20
  delay: 1
  changed_when: false
  when: kvmha_drain.rc != 0
