---
- name: Verify the version of the installed release
  ansible.builtin.command:
    argv: ["{{ runtime_root }}/{{ wanted_release }}/bin/broker-trio", --version]
  register: runtime_version
  changed_when: false
  check_mode: false
  failed_when: runtime_version.rc != 0 or wanted_release.rpartition('-')[0] not in runtime_version.stdout
  when: not ansible_check_mode and (runtime_shown is not defined or runtime_shown is changed)
