---
# The new files stay, and the next run restarts their servers.
- name: Fail if a restart is not safe while a host is down
  ansible.builtin.assert:
    that: restart_obstacles | length == 0
    fail_msg: "{{ restart_obstacles | join('\n') }}"
    quiet: true
  when: "'hosts_down' in groups"
  run_once: true
  vars:
    restart_obstacles: "{{ hostvars | broker_trio.cluster.restart_obstacles(groups) }}"
