---
# Waits until the pair of broker_each is in sync, and switches it over if this is its master. With a third replica it
# also waits for a learner that can step in, which the broker's clean stop then makes a member before it exits.
- name: Check that this broker can be stopped safely
  broker_trio.cluster.rmq_state: &removable
    nameservers: "{{ nameserver_addresses }}"
    address: "{{ broker_each.address }}"
    broker_name: "{{ broker_each.name }}"
    pair: "{{ restart_peers | length > 0 }}"
    peers: "{{ hostvars | broker_trio.cluster.peer_addresses(groups, inventory_hostname, broker_each) }}"
    program: "{{ broker_program }}"
    expect: removable
    patience: 60
  register: restart_before
  vars: &peers
    restart_peers: "{{ hostvars | broker_trio.cluster.other_replicas(groups['brokers'], broker_each.name, broker_each.id) }}"
    restart_slave: >-
      {{ restart_peers | selectattr('address', 'eq', restart_before.seen.replicas[broker_each.address].peer | default(restart_peers[0].address, true))
         | map(attribute='replica') | join }}

# A master that still has the address of a replaced host could not follow its slave, and the pair would have no master.
- name: Switch the pair over if this is its master
  broker_trio.cluster.rmq_pair:
    nameservers: "{{ nameserver_addresses }}"
    program: "{{ broker_program }}"
    verb: switchover
    replicas: ["{{ broker_each.replica }}", "{{ restart_slave }}"]
  when:
    - restart_peers | length > 0 and restart_before.role == 'master'
    - restart_slave | length > 0
  vars: *peers

- name: Wait until the learner follows the new master
  broker_trio.cluster.rmq_state: *removable
  when: restart_peers | length > 1 and restart_before.role == 'master'
  vars: *peers
