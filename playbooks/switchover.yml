---
# Swaps the master and the slave of a pair: -e pair=broker-a. Nothing is lost, or it refuses.
# -e to=broker-a/3 names the new master, which may be the learner of three replicas.
- name: Switchover
  hosts: nameservers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tasks:
    - name: Take the lock of the cluster
      ansible.builtin.import_tasks: tasks/lock.yml

    - name: Find a host that can query the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Get the status of the pair
      ansible.builtin.command:
        argv: ["{{ broker_program }}", pair, status, "{{ pair }}", -n, "{{ nameserver_addresses | join(';') }}", --json]
      register: switchover_before
      failed_when: switchover_before.stdout | default('') | length == 0 # it exits with 1 on a fault, which the switchover judges itself
      changed_when: false
      check_mode: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Show the plan
      ansible.builtin.debug:
        msg: "plan: switch {{ pair }} over from {{ switchover_plan.old }} to {{ switchover_plan.new }}; nothing is lost, or it refuses"
      run_once: true
      vars: &who
        switchover_plan: >-
          {{ switchover_before.stdout
             | broker_trio.cluster.switchover_masters(pair, hostvars | broker_trio.cluster.all_instances(groups['brokers']), to | default('')) }}

    - name: Switch the pair over to its slave
      broker_trio.cluster.rmq_pair:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: switchover
        replicas: ["{{ switchover_plan.from }}", "{{ switchover_plan.to }}"]
      register: switchover_done
      delegate_to: "{{ asking_host }}"
      run_once: true
      vars: *who

    - name: Show the result
      ansible.builtin.debug:
        msg: "{{ switchover_done.verdict }}: {{ switchover_plan.new }}"
      run_once: true
      vars: *who
