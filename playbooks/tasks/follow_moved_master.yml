---
# Restarts broker_each if it looks for its master at an address that the inventory no longer has.
# It replicates nothing, so the restart costs nothing, and the pair cannot get in sync without it.
- name: Ask where the outdated replica looks for its master
  broker_trio.cluster.rmq_state:
    nameservers: "{{ nameserver_addresses }}"
    address: "{{ broker_each.address }}"
    broker_name: "{{ broker_each.name }}"
    pair: true
    program: "{{ broker_program }}"
    expect: anything
  register: moved_pair

- name: Restart the replica with the new address of its master
  broker_trio.cluster.rmq_service:
    unit: "{{ broker_each.unit }}"
    stamp: "/run/broker-trio/{{ broker_each.instance }}/started"
    http: "{{ broker_each.http }}"
    release: "{{ wanted_release }}"
    root: "{{ runtime_root | default('/opt/broker-trio') }}"
    program: "{{ broker_program }}"
    state: restarted
  register: moved_restart
  when: moved_replica.state | default('') == 'detached' and moved_known | difference(moved_peers | map(attribute='address')) | length > 0
  vars:
    moved_replica: "{{ moved_pair.seen.replicas[broker_each.address] | default({}) }}"
    moved_known: "{{ moved_replica.replica_set.ids | default([moved_replica.peer]) | list }}"

- name: Note that the replica is no longer outdated
  ansible.builtin.set_fact:
    broker_stale: "{{ broker_stale | difference([broker_each.instance]) }}"
  when: moved_restart is not skipped
