---
# Stops the third replica of a pair, the one with broker_id 2, for good: -e pair=broker-a. Its store stays.
# If it is the master or the slave, the other two take over first, so sends keep two copies.
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml
  vars: {preflight_needs_all: the two replicas that stay must be seen to be in sync}

- name: Remove the third replica
  hosts: brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    # Computed; not for operators to set.
    removed_replica: "{{ pair_members | selectattr('id', 'eq', 2) | first }}"
    replicas_gone: "{{ my_pair_instances | selectattr('id', 'eq', 2) | list }}"
    target_labels: {node_type: [broker], node_id: ["{{ pair }}"], host: ["{{ removed_replica.host }}"]}
  tasks:
    - name: Find the pair's members
      ansible.builtin.include_tasks: tasks/one_pair.yml

    - name: Fail unless the pair has a third replica
      ansible.builtin.assert:
        that: pair_members | length == 3
        fail_msg: "{{ pair }} has no third replica in the inventory; to remove the whole broker, run the playbook decommission"
        quiet: true
      run_once: true

    - name: Show the plan
      ansible.builtin.debug:
        msg: "plan: make {{ removed_replica.replica }} on {{ removed_replica.host }} the learner, stop it, keep its store"
      run_once: true

    - name: Make the replica a slave or a learner that can be stopped safely
      ansible.builtin.include_tasks: tasks/spare_broker.yml
      loop: "{{ replicas_gone | selectattr('unit', 'in', host_now.facts.units) | list }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}

    # Until this has passed, the replica keeps its files, so site.yml can start it again.
    - name: Stop the replica, which first gives its place to the learner
      ansible.builtin.systemd_service:
        name: "{{ broker_each.unit }}"
        state: stopped
      loop: "{{ replicas_gone | selectattr('instance', 'in', host_now.facts.configured) | list }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}

    - name: Wait until the other two replicas are in sync
      broker_trio.cluster.rmq_state:
        nameservers: "{{ nameserver_addresses }}"
        address: "{{ broker_each.address }}"
        http: "{{ broker_each.http }}"
        broker_name: "{{ pair }}"
        pair: true
        program: "{{ broker_program }}"
        advice: "the playbook site starts {{ removed_replica.replica }} again"
      loop: "{{ [] if ansible_check_mode else my_pair_instances | rejectattr('id', 'eq', 2) | list }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}

    - name: Remove the replica
      ansible.builtin.import_tasks: tasks/remove_replicas.yml

    - name: Show the next steps
      ansible.builtin.debug:
        msg:
          - "{{ removed_replica.replica }} is stopped; its store: {{ removed_replica.host }}:{{ removed_replica.data }}"
          - "next: remove it from the inventory, then run ansible-playbook -i INVENTORY broker_trio.cluster.site"
      run_once: true
      when: not ansible_check_mode
