---
# Reads every host of the play as host_read. A host that cannot be read stays in the play, so that it is reported.
- name: Gather facts of every host
  broker_trio.cluster.rmq_host:
    root: "{{ runtime_root | default('/opt/broker-trio') }}"
    paths: "{{ my_paths }}"
  register: host_read
  failed_when: false
  ignore_unreachable: true
  any_errors_fatal: false # or the play would end at an unreachable host all the same

- name: Check the releases
  ansible.builtin.import_tasks: require_release.yml
  vars: {releases_read: [host_read]}
