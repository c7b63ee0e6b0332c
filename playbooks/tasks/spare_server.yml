---
# Waits until the cluster can do without the server `spared`, and switches its pair over if it is the master.
# With a third replica it also waits for a learner that can step in, which the broker's clean stop then makes a member.
- name: Check that this server can be stopped safely
  broker_trio.cluster.rmq_state: &removable
    kind: "{{ spared.kind }}"
    nameservers: "{{ nameserver_addresses }}"
    address: "{{ spared.address }}"
    broker_name: "{{ spared.name }}"
    pair: "{{ spared.peers | length > 0 }}"
    peers: "{{ spared.peers }}"
    program: "{{ broker_program }}"
    expect: removable
    patience: 60
  register: spared_before
  when: spared.kind == 'nameserver' or spared.peers | length > 0

- name: Hand the pair over
  when: spared.peers | length > 0 and spared_before.role == 'master' and spared_before.slave | length > 0
  block:
    - name: Switch the pair over, because this is its master
      broker_trio.cluster.rmq_pair:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: switchover
        replicas: ["{{ spared.replica }}", "{{ spared_before.slave }}"]

    - name: Wait until the learner follows the new master
      broker_trio.cluster.rmq_state: *removable
      when: spared.peers | length > 1
