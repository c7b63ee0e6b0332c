---
# Creates and changes topics and consumer groups as the inventory lists them in `topics` and `groups_of_consumers`.
- name: Topics and groups
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    declared_topics: "{{ topics | default([]) | broker_trio.cluster.normalized_entries('topics') }}"
    declared_groups: "{{ groups_of_consumers | default([]) | broker_trio.cluster.normalized_entries('groups_of_consumers') }}"
  tags: [topics]
  tasks:
    - name: Take the lock of the cluster
      ansible.builtin.import_tasks: tasks/lock.yml

    - name: Find a host that can query the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Fail if an entry has a mistake, or no pair fits a topic
      ansible.builtin.assert:
        that: topics_problems | length == 0
        fail_msg: "{{ topics_problems | join('\n') }}"
        quiet: true
      vars:
        topics_problems: >-
          {{ hostvars[inventory_hostname] | broker_trio.cluster.topic_problems + hostvars | broker_trio.cluster.placement_problems(groups) }}
      run_once: true

    - name: Show the plan
      ansible.builtin.debug:
        msg: >-
          plan: apply topics {{ declared_topics | map(attribute='name') | join(', ') | default('none', true) }}; consumer groups {{
            declared_groups | map(attribute='name') | join(', ') | default('none', true) }}; only differences are changed
      run_once: true

    - name: Apply topics
      broker_trio.cluster.rmq_topic:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        name: "{{ topic.name }}"
        queues: "{{ topic.queues | default(8) }}"
        write_queues: "{{ topic.write_queues | default(omit) }}"
        coming: "{{ topics_brokers | default([]) }}"
        perm: "{{ topic.perm | default('rw') | lower }}"
        retention_hours: "{{ topic | broker_trio.cluster.topic_retention_hours if topic.retention is defined else omit }}"
        excluded: "{{ hostvars | broker_trio.cluster.excluded_brokers(groups, topic) }}"
        lite: "{{ topic.lite | default(false) }}"
        lite_expiration_minutes: "{{ topic.lite_expiration_minutes | default(-1) }}"
        attributes: "{{ topic.attributes | default({}) }}"
        even_with_messages: "{{ must_compare_all | default(topic.even_with_messages | default(false)) }}"
        max_unread: "{{ topic.max_unread | default(omit) }}"
        state: "{{ topic.state | default('present') | lower }}"
      loop: "{{ declared_topics }}"
      loop_control: {loop_var: topic, label: "{{ topic.name }}"}
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Apply consumer groups
      broker_trio.cluster.rmq_group:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        name: "{{ consumers.name }}"
        retries: "{{ consumers.retries | default(16) }}"
        coming: "{{ topics_brokers | default([]) }}"
        ordered: "{{ consumers.ordered | default(consumers.lite_parent is defined) }}"
        enabled: "{{ consumers.enabled | default(true) }}"
        filter_wait_s: "{{ consumers.filter_wait | default(omit) }}"
        lite_parent: "{{ consumers.lite_parent | default(omit) }}"
        lite_mode: "{{ consumers.lite_mode | default('shared') | lower }}"
        attributes: "{{ consumers.attributes | default({}) }}"
        even_with_messages: "{{ must_compare_all | default(consumers.even_with_messages | default(false)) }}"
        state: "{{ consumers.state | default('present') | lower }}"
      loop: "{{ declared_groups }}"
      loop_control: {loop_var: consumers, label: "{{ consumers.name }}"}
      delegate_to: "{{ asking_host }}"
      run_once: true
      register: applied_groups
