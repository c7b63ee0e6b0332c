---
# Brings the servers in `host_now` up to date, for the plan of a run that has changed hosts since its preflight.
- name: Read the servers again
  broker_trio.cluster.rmq_host:
    root: "{{ runtime_root | default('/opt/broker-trio') }}"
    for_plan: true
  register: host_read

- name: Store the servers' facts
  ansible.builtin.set_fact:
    host_now: "{{ host_now | combine({'facts': host_now.facts | combine(host_again)}) }}"
  vars:
    host_again: "{{ host_read.facts | dict2items | selectattr('key', 'in', ['servers', 'release', 'security']) | items2dict }}"
