---
# Takes the list of nameservers to the inventory's, by the steps of the plan. No server restarts.
- name: Change the list of nameservers
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['hosts_stepping']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [../vars/cluster.yml]
  tasks:
    - name: Take each step
      ansible.builtin.include_tasks: ../tasks/nameserver_step.yml
      loop: "{{ deployment_plan.steps }}"
      loop_control: {loop_var: step, label: "{{ step.text }}"}

    - name: Wait until every nameserver has the routes and the epoch records
      broker_trio.cluster.rmq_state:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        members: >-
          {{ hostvars | broker_trio.cluster.servers_of(groups, groups['nameservers'], 'nameservers')
             + hostvars | broker_trio.cluster.servers_of(groups, groups['brokers'], 'brokers') }}
        with_records: true
      delegate_to: "{{ groups['nameservers'][0] }}"
      run_once: true
      when: not ansible_check_mode

    - name: Restart the jobs beside the brokers, whose settings file the steps have changed
      ansible.builtin.include_role: {name: broker_trio.cluster.broker, tasks_from: broker_jobs.yml}
      when: "'brokers' in group_names and hostvars | broker_trio.cluster.jobs_of(groups, inventory_hostname) | length > 0"
