---
# Sets cluster_release, the release that new hosts get: the one that most hosts run, empty in a new cluster.
- name: Query hosts outside this run if all hosts in it are new
  broker_trio.cluster.rmq_host:
    root: "{{ runtime_root | default('/opt/broker-trio') }}"
  delegate_to: "{{ left_out }}"
  loop: "{{ hostvars | broker_trio.cluster.hosts_to_query_for_release(groups, ansible_play_hosts_all) }}"
  loop_control: {loop_var: left_out}
  register: releases_asked
  failed_when: false # one response is enough
  ignore_unreachable: true
  ignore_errors: true # or run_once would end the play at a lost host all the same
  run_once: true

- name: Find the release that the cluster runs
  ansible.builtin.set_fact:
    cluster_release: "{{ hostvars | broker_trio.cluster.common_release(ansible_play_hosts_all, releases_asked.results | default([])) }}"
  run_once: true
