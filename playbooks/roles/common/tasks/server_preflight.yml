---
# The stages of the roles console, grpc_proxy and canary, which set `server`.
- name: Fail if preflight has not run
  ansible.builtin.assert:
    that: host_now.facts is defined
    fail_msg: "run a playbook, not the role alone: the playbooks consoles, proxies and canaries gather the host's facts first"
    quiet: true
  run_once: true
