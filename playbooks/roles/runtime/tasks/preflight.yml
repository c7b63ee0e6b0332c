---
- name: Fail if no release is given
  ansible.builtin.assert:
    that: wanted_release | length > 0
    fail_msg: "{{ bundle.problem }}"
    quiet: true
  run_once: true
