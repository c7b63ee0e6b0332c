---
# Restarts a broker with the wanted release, if its pair is healthy. A master hands over to its
# slave before.
- name: Make this broker a slave that can be stopped safely
  ansible.builtin.import_tasks: spare_broker.yml

- name: Restart the server while its alerts are silenced
  block:
    - name: Silence the alerts about this host
      ansible.builtin.import_tasks: silence.yml
      vars: {silence_seconds: 900}

    - name: Activate the release and restart the server
      broker_trio.cluster.rmq_service:
        unit: "{{ broker_each.unit }}"
        stamp: "/run/broker-trio/{{ broker_each.instance }}/started"
        http: "{{ broker_each.http }}"
        release: "{{ wanted_release }}"
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
        program: "{{ broker_program }}"
        state: restarted

    - name: Wait until the server is ready again
      broker_trio.cluster.rmq_state:
        nameservers: "{{ nameserver_addresses }}"
        address: "{{ broker_each.address }}"
        http: "{{ broker_each.http }}"
        broker_name: "{{ broker_each.name }}"
        pair: "{{ restart_peer | length > 0 }}"
        peers: "{{ hostvars | broker_trio.cluster.peer_addresses(groups, inventory_hostname, broker_each) }}"
        program: "{{ broker_program }}"
        all_nameservers: "{{ nameservers_are_up }}"
        patience: 120
      when: not ansible_check_mode
      vars:
        restart_peer: "{{ hostvars | broker_trio.cluster.peer_of(groups['brokers'], broker_each.name, broker_each.id) }}"
  always:
    - name: Remove the silences
      ansible.builtin.import_tasks: silence.yml
      vars: {silence_seconds: 0}
