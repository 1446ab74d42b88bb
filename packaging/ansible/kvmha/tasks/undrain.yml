---
- name: Let the cluster use the host again
  ansible.builtin.command: kvmha undrain {{ kvmha_node }}
  register: kvmha_undrain
  # After a reboot the cluster needs a moment until it answers.
  until: kvmha_undrain.rc != 1
  retries: 30
  delay: 10
  changed_when: kvmha_undrain.rc == 0
  failed_when: kvmha_undrain.rc != 0 and 'not in standby' not in kvmha_undrain.stderr
