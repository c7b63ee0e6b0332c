---
# Brings a replica back as a slave: -e pair=broker-a. Starts it, ends its fence, waits until its copy counts.
# -e rebuild=broker-a/2 is for a replica whose store is lost: the other copy counts alone until all of it is copied.
- name: Rejoin
  hosts: brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    # This command runs before and after stopped brokers are started.
    rejoin_status:
      - "{{ broker_program }}"
      - pair
      - status
      - "{{ pair }}"
      - --replica
      - "{{ pair_members | map(attribute='address') | join(';') }}"
      - -n
      - "{{ nameserver_addresses | join(';') }}"
      - --json
  tasks:
    - name: Find the replicas of the pair
      ansible.builtin.include_tasks: tasks/one_pair.yml

    - name: Find the stores of each host
      rmq_host:
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
        paths: "{{ my_pair_instances | map(attribute='data') }}"
      register: rejoin_host

    - name: Find a host that can ask the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Ask for the status of the pair
      ansible.builtin.command:
        argv: "{{ rejoin_status }}"
      register: rejoin_before
      changed_when: false
      check_mode: false
      failed_when: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Decide
      ansible.builtin.set_fact:
        rejoin_todo: "{{ rejoin_before.stdout | default('') | bt_rejoin(pair, pair_members, hostvars, rebuild | default('')) }}"
      run_once: true

    - name: Refuse what could lose a copy
      ansible.builtin.assert:
        that: rejoin_todo.problem | length == 0
        fail_msg: "{{ rejoin_todo.problem }}"
        quiet: true
      run_once: true

    - name: Plan
      ansible.builtin.debug:
        msg: "plan: {{ rejoin_todo.text }}"
      run_once: true

    - name: Let the other copy count alone, where one is rebuilt
      rmq_pair: &degrade
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: degrade
        replicas: ["{{ rejoin_todo.degrade }}"]
        addresses: "{{ pair_members | map(attribute='address') | list }}"
      delegate_to: "{{ asking_host }}"
      run_once: true
      when: rejoin_todo.degrade | length > 0

    - name: Start what stands still
      ansible.builtin.systemd_service:
        name: "{{ broker_each.unit }}"
        state: started
      loop: "{{ my_pair_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.instance }}"}

    - name: End the fence of each replica
      rmq_pair:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: rejoin
        replicas: ["{{ broker_each.replica }}"]
        addresses: "{{ pair_members | map(attribute='address') | list }}"
      loop: "{{ my_pair_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.instance }}"}
      throttle: 1
      when: not ansible_check_mode or broker_each.replica in rejoin_todo.answered

    - name: Ask for the status of the pair now that both replicas run
      ansible.builtin.command:
        argv: "{{ rejoin_status }}"
      register: rejoin_started
      changed_when: false
      check_mode: false
      failed_when: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Decide again, because a stopped broker could not report its store id
      ansible.builtin.set_fact:
        rejoin_todo: "{{ rejoin_started.stdout | default('') | bt_rejoin(pair, pair_members, hostvars, rebuild | default('')) }}"
      run_once: true

    - name: Refuse what could lose a copy, now that it is known
      ansible.builtin.assert:
        that: rejoin_todo.problem | length == 0
        fail_msg: "{{ rejoin_todo.problem }}"
        quiet: true
      run_once: true
      when: not ansible_check_mode

    - name: Let the other copy count alone, where the one that started is new
      rmq_pair: *degrade
      delegate_to: "{{ asking_host }}"
      run_once: true
      when: rejoin_todo.degrade | length > 0 and not ansible_check_mode

    - name: Wait until both copies count
      rmq_state:
        nameservers: "{{ nameserver_addresses }}"
        address: "{{ broker_each.address }}"
        http: "{{ broker_each.http }}"
        broker_name: "{{ pair }}"
        pair: true
        program: "{{ broker_program }}"
        timeout: "{{ rejoin_timeout | default(600) }}"
      loop: "{{ my_pair_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.instance }}"}
      when: not ansible_check_mode

    - name: Count what was cut off and saved
      rmq_tails:
        paths: "{{ my_pair_instances | map(attribute='data') }}"
      register: rejoin_tails

    - name: Say how much, and where it is
      ansible.builtin.debug:
        msg: >-
          {{ rejoin_tails.messages }} messages that only this member had were cut off{{
          ', saved in ' ~ rejoin_tails.tails | map(attribute='path') | join(', ') if rejoin_tails.tails else '' }}
      when: my_pair_instances | length > 0
