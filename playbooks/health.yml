---
# Checks the cluster, and fails with a list of all problems (exit code 2). Changes nothing.
- name: Health
  hosts: nameservers:brokers
  gather_facts: false
  become: true
  any_errors_fatal: false # all hosts are asked before the last task fails
  vars_files: [vars/cluster.yml]
  tags: [health]
  tasks:
    - name: Check the nameserver
      broker_trio.cluster.rmq_state:
        kind: nameserver
        nameservers: "{{ nameserver_addresses }}"
        address: "{{ my_nameserver.address }}"
        http: "{{ my_nameserver.http }}"
        program: "{{ broker_program }}"
        timeout: "{{ health_timeout | default(10) }}"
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
        timeout: "{{ health_timeout | default(10) }}"
      loop: "{{ my_broker_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      check_mode: false
      failed_when: false
      ignore_unreachable: true
      register: health_brokers

    - name: Fail if any check failed
      any_errors_fatal: true
      run_once: true
      ansible.builtin.assert:
        that: health_problems | length == 0
        fail_msg: "{{ health_problems | join('\n') }}"
        success_msg: healthy
      vars:
        health_problems: "{{ hostvars | broker_trio.cluster.health_problems(ansible_play_hosts_all, groups) }}"
