---
# Lets the master and the slave of a pair change roles: -e pair=broker-a. Nothing is lost, or it refuses.
- name: Switchover
  hosts: nameservers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tasks:
    - name: Find a host that can ask the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Ask for the status of the pair
      ansible.builtin.command:
        argv: ["{{ broker_program }}", pair, status, "{{ pair }}", -n, "{{ nameserver_addresses | join(';') }}", --json]
      register: switchover_before
      changed_when: false
      check_mode: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Plan
      ansible.builtin.debug:
        msg: "plan: {{ switchover_plan.from }} hands {{ pair }} over to {{ switchover_plan.to }}; nothing is lost, or it refuses"
      run_once: true
      vars: &who
        switchover_plan: "{{ switchover_before.stdout | bt_handed_over(pair) }}"

    - name: Hand the pair over to its slave
      rmq_pair:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: switchover
        replicas: ["{{ switchover_plan.from }}", "{{ switchover_plan.to }}"]
      register: switchover_done
      delegate_to: "{{ asking_host }}"
      run_once: true
      vars: *who

    - name: Say how it went
      ansible.builtin.debug:
        msg: "{{ switchover_done.verdict }}: {{ switchover_done.plan.target | default('') }}"
      run_once: true
