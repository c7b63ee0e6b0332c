---
# Stops the servers that leave or move, before the firewalls of the other hosts shut them out. Their data stays.
- name: Stop the servers that leave or move
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['hosts_stopping']) }}"
  order: inventory
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  max_fail_percentage: 0
  become: true
  vars_files: [../vars/cluster.yml]
  tasks:
    - name: Stop each server of this host
      ansible.builtin.include_tasks: ../tasks/stop_server.yml
      loop: "{{ deployment_plan.stops | selectattr('server.host', 'eq', inventory_hostname) }}"
      loop_control: {loop_var: stopping, label: "{{ stopping.server.replica }}"}

- name: Degrade manual and asynchronous pairs that lose a member
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['hosts_degrading']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [../vars/cluster.yml]
  tasks:
    - name: Let the master acknowledge sends without the replica that has left
      broker_trio.cluster.rmq_pair:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: degrade
        replicas: ["{{ degrading.replica }}"]
      loop: "{{ deployment_plan.to_degrade | selectattr('host', 'eq', inventory_hostname) }}"
      loop_control: {loop_var: degrading, label: "{{ degrading.replica }}"}
      when: not ansible_check_mode # the member has not stopped then
