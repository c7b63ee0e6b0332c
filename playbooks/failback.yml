---
# Makes the replica with the lowest broker_id the master of each pair again, by switchovers. Nothing is lost.
# -e to=broker-a/3 names another master for that replica's pair.
- name: Failback
  hosts: nameservers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    failback_timeout: 60 # seconds that each pair has to get in sync
    failback_instances: "{{ hostvars | broker_trio.cluster.all_instances(groups['brokers']) }}"
    failback_plan: "{{ failback_asked.results | broker_trio.cluster.failback_plan(failback_instances, to | default('')) }}"
  tasks:
    - name: Fail if the named replica is not in the inventory
      ansible.builtin.assert:
        that: to in failback_instances | map(attribute='replica')
        fail_msg: "to={{ to }} is not one of {{ failback_instances | map(attribute='replica') | join(', ') }}"
        quiet: true
      when: to | default('') | length > 0
      run_once: true

    - name: Take the lock of the cluster
      ansible.builtin.import_tasks: tasks/lock.yml

    - name: Find a host that can query the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Wait until returned replicas are in sync
      ansible.builtin.command:
        argv: ["{{ broker_program }}", pair, status, "{{ pair_name }}", -n, "{{ nameserver_addresses | join(';') }}", --json]
      loop: "{{ failback_instances | selectattr('id', 'gt', 0) | map(attribute='name') | unique }}"
      loop_control: {loop_var: pair_name}
      register: failback_asked
      until: >-
        (failback_asked.attempts | default(1)) * 2 > failback_timeout | broker_trio.cluster.play_amount('failback_timeout') | int
        or not ([failback_asked | combine({'pair_name': pair_name})] | broker_trio.cluster.failback_plan(failback_instances, to | default(''))).obstacles
      # Never used up: the last task names the pairs that did not get in sync.
      retries: "{{ failback_timeout | broker_trio.cluster.play_amount('failback_timeout') | int + 1 }}"
      delay: 2
      changed_when: false
      check_mode: false
      failed_when: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Show the plan
      ansible.builtin.debug:
        msg: "plan: switch over to {{ failback_plan.switchovers | map(attribute='new') | join(', ') or 'no replica' }}; nothing is lost, or it refuses"
      run_once: true

    - name: Switch each pair over to its first master
      broker_trio.cluster.rmq_pair:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: switchover
        replicas: ["{{ failback_each.from }}", "{{ failback_each.to }}"]
      loop: "{{ failback_plan.switchovers }}"
      loop_control: {loop_var: failback_each, label: "{{ failback_each.new }}"}
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Fail if a master could not be put back
      ansible.builtin.fail:
        msg: "{{ failback_plan.obstacles | join('\n') }}"
      when: failback_plan.obstacles | length > 0
      run_once: true

- name: Show the master of each pair
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tasks:
    - name: Show the masters
      ansible.builtin.import_tasks: tasks/show_masters.yml
