---
# Writes the files of the brokers, starts new and stopped ones, and waits until they have their peers.
- name: Configure and start brokers
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [../vars/cluster.yml]
  roles:
    - role: broker_trio.cluster.broker
  post_tasks:
    - name: Wait until every broker is ready
      broker_trio.cluster.rmq_state:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        members: >- # a single broker becomes a pair only by its restart
          {{ hostvars | broker_trio.cluster.servers_of(groups, ansible_play_hosts, 'brokers')
             | rejectattr('broker_name', 'in', deployment_plan.new_pairs) }}
        all_nameservers: "{{ nameservers_are_up }}"
      run_once: true
      when:
        - "'broker' not in settled_kinds or not is_firewall_unchanged"
        - hostvars | broker_trio.cluster.all_instances(ansible_play_hosts) | rejectattr('name', 'in', deployment_plan.new_pairs) | length > 0
      tags: [broker_verify, broker_service]

    - name: End here if no pair has other replicas than before
      ansible.builtin.meta: end_play
      when: deployment_plan.changed_pairs | length == 0 or ansible_check_mode
      tags: [broker_service]

    - name: Wait until the brokers have their new peers
      broker_trio.cluster.rmq_lists:
        kinds: [broker]
      tags: [broker_service]

    - name: Wait until a learner can step in
      broker_trio.cluster.rmq_state:
        nameservers: "{{ nameserver_addresses }}"
        address: "{{ broker_each.address }}"
        broker_name: "{{ broker_each.name }}"
        pair: true
        peers: "{{ changed_peers }}"
        program: "{{ broker_program }}"
        all_nameservers: "{{ nameservers_are_up }}"
      loop: "{{ my_broker_instances | selectattr('name', 'in', deployment_plan.changed_pairs) }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      when: changed_peers | length > 1 and broker_each.unit not in host_now.facts.units
      vars:
        changed_peers: "{{ hostvars | broker_trio.cluster.peer_addresses(groups, inventory_hostname, broker_each) }}"
      tags: [broker_service]
