---
# Checks this host's servers for at most check_timeout seconds each, and never fails. rmq_inventory/health.py reads the results.
- name: Check the nameserver
  broker_trio.cluster.rmq_state:
    kind: nameserver
    nameservers: "{{ nameserver_addresses }}"
    address: "{{ my_nameserver.address }}"
    http: "{{ my_nameserver.http }}"
    program: "{{ broker_program }}"
    timeout: "{{ check_timeout }}"
  when: "'nameservers' in group_names"
  check_mode: false # check mode judges, too
  failed_when: false
  ignore_unreachable: true
  register: health_nameserver

- name: Check each broker
  broker_trio.cluster.rmq_state:
    nameservers: "{{ nameserver_addresses }}"
    address: "{{ broker_each.address }}"
    http: "{{ broker_each.http }}"
    broker_name: "{{ broker_each.name }}"
    pair: "{{ hostvars | broker_trio.cluster.peer_of(groups['brokers'], broker_each.name, broker_each.id) | length > 0 }}"
    program: "{{ broker_program }}"
    timeout: "{{ check_timeout }}"
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  check_mode: false
  failed_when: false
  ignore_unreachable: true
  register: health_brokers
