---
- name: Fail if preflight has not run
  ansible.builtin.assert:
    that: host_now.facts is defined
    fail_msg: "run a playbook, not the role alone: the playbook preflight gathers the host's facts first"
    quiet: true
  run_once: true
