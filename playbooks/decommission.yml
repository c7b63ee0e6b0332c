---
# Drains a pair until consumers have read everything, then stops it: -e pair=broker-b. Refuses to lose a message.
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml

- name: Drain
  hosts: brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars: &decommission
    # Options, to be set with -e:
    decommission_timeout: 600 # seconds for consumer groups to read the rest, and for delayed messages to come due
    decommission_look_s: 10 # seconds between two lines about what is left
    decommission_quiet_s: 5 # seconds without a new message before the pair is stopped
    decommission_abandon: [] # topics whose messages may be lost, as -e '{"decommission_abandon": ["audit"]}'
    decommission_give_back: false # true ends a drain instead: producers may write to the pair again
    # Computed:
    decommission_emptied: "{{ hostvars | bt_emptied(pair_members) and not decommission_give_back | bool }}" # by an earlier run
    decommission_now_s: "{{ now().timestamp() | int }}"
    decommission_drained: "{{ hostvars | bt_draining(pair_members, decommission_before.holdings | default({})) | int }}" # seconds since 1970, or 0
    decommission_begun: "{{ decommission_drained | int or decommission_now_s }}"
    decommission_rest: "{{ decommission_begun | int + decommission_timeout | int - decommission_now_s | int }}"
    decommission_hosts: "{{ pair_members | map(attribute='host') | unique | join(', ') }}"
    decommission_now: "{{ decommission_before.reasons | default([]) | join('; ') | default('nothing is left', true) }}"
    decommission_plan: >-
      plan: {{ 'give ' ~ pair ~ ' back to producers' if decommission_give_back | bool else
      'stop what still runs of ' ~ pair ~ ' (' ~ decommission_hosts ~ '), which a run before found empty, or is not there' if decommission_emptied else
      ('go on draining ' if decommission_drained | int else 'drain ') ~ pair ~ ' (' ~ decommission_hosts
      ~ ') until nothing is left, stop it, keep its files; now: ' ~ decommission_now }}
  tags: [decommission_drain]
  tasks:
    - name: Find the pair's members
      ansible.builtin.include_tasks: {file: tasks/one_pair.yml, apply: {tags: [decommission_drain]}}

    - name: Find a host that can ask the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Ask what the pair still holds
      rmq_holdings:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        broker_name: "{{ pair }}"
        abandon: "{{ decommission_abandon }}"
      register: decommission_before
      delegate_to: "{{ asking_host }}"
      run_once: true
      when: not decommission_emptied

    - name: Plan
      ansible.builtin.debug:
        msg: "{{ decommission_plan }}"
      run_once: true

    - name: Refuse where producers would have nowhere to go
      ansible.builtin.assert:
        that: decommission_give_back | bool or decommission_stranded | length == 0
        fail_msg: >-
          no other broker has {{ decommission_stranded | join(', ') }}: put it into `topics` of the inventory and run topics.yml,
          or broker-trio topic create NAME --broker OTHER
        quiet: true
      run_once: true
      when: not decommission_emptied
      vars:
        decommission_stranded: "{{ decommission_before.holdings.only_here | difference(decommission_abandon) }}"

    - name: Close the pair for producers, or open it, at every nameserver
      rmq_write_perm:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        broker_name: "{{ pair }}"
        state: "{{ 'open' if decommission_give_back | bool else 'drained' }}"
        quiet_for: 0 # delayed messages still come due, and are waited for below
      delegate_to: "{{ asking_host }}"
      run_once: true
      when: not decommission_emptied

    - name: Compute how often to look in the time that is left
      ansible.builtin.set_fact:
        drain_looks_left: "{{ [1, (decommission_rest | int / decommission_look_s | int) | round(0, 'ceil') | int] | max }}"

    - name: Note when the drain began, for the next run
      rmq_files:
        files:
          - path: "/etc/broker-trio/{{ broker_each.instance }}.draining"
            content: "{{ decommission_begun }}\n"
            mode: "0600"
      loop: "{{ my_pair_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.instance }}"}
      changed_when: false # the note is deleted again
      when: not (ansible_check_mode or decommission_give_back | bool or decommission_emptied)

    - name: Wait until consumer groups have read everything
      ansible.builtin.include_tasks: {file: tasks/drain_look.yml, apply: {tags: [decommission_drain]}}
      when: not (ansible_check_mode or decommission_give_back | bool or decommission_emptied)

    - name: Delete the note of the drain
      rmq_gone:
        paths: "{{ my_pair_instances | map(attribute='instance') | map('regex_replace', '^(.*)$', '/etc/broker-trio/\\1.draining') | list }}"
      changed_when: false
      when: not ansible_check_mode

    - name: Refuse to stop a pair that still holds messages
      ansible.builtin.assert:
        that: drain_now.reasons | length == 0
        fail_msg: >-
          {{ pair }} was not stopped: {{ drain_now.reasons | join('; ') }}. It stays drained: let the groups read on and run this again
          (-e decommission_timeout=SECONDS), name what may be lost in decommission_abandon, or -e decommission_give_back=true
        quiet: true
      run_once: true
      when: not (ansible_check_mode or decommission_give_back | bool or decommission_emptied)

- name: Stop
  hosts: brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars: *decommission
  tags: [decommission_stop]
  tasks:
    - name: Find the pair's members
      ansible.builtin.include_tasks: {file: tasks/one_pair.yml, apply: {tags: [decommission_stop]}}

    - name: Find a host that can ask the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    # A change of its topics makes the broker register anew, which opens it for producers.
    - name: Close the pair for producers again, and wait until nothing is written
      rmq_write_perm:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        broker_name: "{{ pair }}"
        state: drained
        quiet_for: "{{ decommission_quiet_s }}"
        timeout: "{{ decommission_timeout }}"
      delegate_to: "{{ asking_host }}"
      run_once: true
      # In check mode the pair is not drained, and the task above has shown what would change.
      when: not (ansible_check_mode or decommission_give_back | bool or decommission_emptied)

    - name: Check that the pair holds nothing
      rmq_holdings:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        broker_name: "{{ pair }}"
        abandon: "{{ decommission_abandon }}"
      register: decommission_last
      failed_when: decommission_last.failed | default(false) or (decommission_last.reasons | length > 0 and not ansible_check_mode)
      delegate_to: "{{ asking_host }}"
      run_once: true
      when: not (decommission_give_back | bool or decommission_emptied)

    - name: Note that the pair is empty, for the next run
      rmq_files:
        files:
          - {path: "/etc/broker-trio/{{ broker_each.instance }}.empty", content: "decommission.yml\n", mode: "0600"}
      loop: "{{ my_pair_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.instance }}"}
      when: not (decommission_give_back | bool or decommission_emptied)

    - name: Hand nothing over while both replicas stop
      ansible.builtin.import_tasks: tasks/pause_pairs.yml
      vars: {pause_pair: "{{ pair }}", pause_seconds: 120}
      when: not decommission_give_back | bool

    - name: Stop its members
      ansible.builtin.systemd_service:
        name: "{{ broker_each.unit }}"
        state: stopped
        enabled: false
      loop: "{{ my_pair_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.instance }}"}
      when: not decommission_give_back | bool and broker_each.instance in host_now.facts.told

    - name: Stop monitoring it
      ansible.builtin.import_tasks: tasks/remove_targets.yml
      vars:
        target_labels: {node_type: [broker], node_id: ["{{ pair }}"]}
      when: not decommission_give_back | bool

    - name: Remove its floating address
      ansible.builtin.import_tasks: tasks/remove_floating.yml
      vars:
        floating_gone: "{{ my_pair_instances | map(attribute='instance') | intersect(host_now.facts.floating) }}"
      when: not decommission_give_back | bool

    - name: Delete the members' configuration, so that nothing starts them
      rmq_gone:
        paths:
          - "/etc/broker-trio/{{ broker_each.instance }}.toml"
          - "/etc/broker-trio/credentials/{{ broker_each.instance }}.pair-key"
          - "/etc/broker-trio/secrets/{{ broker_each.instance }}.pair-key"
          - "/etc/systemd/system/{{ broker_each.unit }}.d"
          - "/etc/broker-trio/{{ broker_each.instance }}.empty"
      loop: "{{ my_pair_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.instance }}"}
      when: not decommission_give_back | bool

    - name: Say what is left to do
      ansible.builtin.debug:
        msg:
          - "{{ pair }} is stopped; its stores: {{ decommission_stores | join(', ') }}"
          - "next: take its hosts out of the inventory, then site.yml; a new pair needs another name, for nameservers keep this one's record"
      run_once: true
      when: not (ansible_check_mode or decommission_give_back | bool)
      vars:
        decommission_stores: "{{ pair_members | map(attribute='host') | zip(pair_members | map(attribute='data')) | map('join', ':') | list }}"
