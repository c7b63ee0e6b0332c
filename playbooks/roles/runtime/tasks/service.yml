---
- name: End here if a server is running # its restart activates the release
  ansible.builtin.meta: end_role
  when: "'active' in host_now.facts.units.values()"

- name: Activate the release if no server is running
  broker_trio.cluster.rmq_release:
    release: "{{ wanted_release }}"
    root: "{{ runtime_root }}"
    state: current
  register: runtime_shown
