---
# Sorts brokers that must restart into the groups brokers_restart_learner, _slave and _master, or those of another
# restart_groups. Their role of today counts, not the inventory's: a failover is not undone.
- name: Get the current role of each broker
  broker_trio.cluster.rmq_state:
    nameservers: "{{ nameserver_addresses }}"
    address: "{{ broker_each.address }}"
    broker_name: "{{ broker_each.name }}"
    pair: "{{ hostvars | broker_trio.cluster.peer_of(groups['brokers'], broker_each.name, broker_each.id) | length > 0 }}"
    program: "{{ broker_program }}"
    expect: anything
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  register: brokers_today
  when: broker_stale | default([]) | length > 0 or restart_all | default(false)

- name: Sort the brokers by role
  ansible.builtin.group_by:
    key: "{{ restart_groups | default('brokers_restart') }}_{{ hostvars | broker_trio.cluster.current_role(inventory_hostname, sorted_roles) }}"
  vars:
    sorted_roles: "{{ brokers_today.results | map(attribute='roles') | combine }}"
  changed_when: false
  when: broker_stale | default([]) | length > 0 or restart_all | default(false)
