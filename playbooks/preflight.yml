---
# Checks the inventory and all hosts, and changes nothing. Playbooks that change something import it first.
- name: Read the inventory
  hosts: all # the next play finds no host if the groups' names are misspelt
  gather_facts: false
  any_errors_fatal: true
  vars_files: [vars/settings.yml]
  tags: [always]
  tasks:
    - name: Check the Ansible version # for runs without our ansible.cfg
      ansible.builtin.assert:
        that: ansible_version.full is version('2.19', '>=')
        fail_msg: "these playbooks need ansible-core 2.19 or newer, not {{ ansible_version.full }}: run `uv run ansible-playbook` in the checkout"
        quiet: true
      run_once: true

    - name: Fail if the inventory prevents connecting to the hosts
      ansible.builtin.assert:
        that: hostvars | bt_blocking_problems(groups) | length == 0
        fail_msg: "{{ hostvars | bt_cluster_problems(groups, known_settings) }}"
        quiet: true
      run_once: true

- name: Preflight
  hosts: nameservers:brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml, vars/settings.yml]
  tags: [always]
  tasks:
    - name: Gather facts of every host
      rmq_host:
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
        paths: "{{ my_paths }}"
        ports: "{{ my_ports }}"
        address: "{{ hostvars[inventory_hostname] | bt_address_of }}"
        peers: "{{ hostvars | bt_names_to_ask(groups, inventory_hostname) }}"
        controller_time: "{{ now().timestamp() }}"
      register: host_read
      failed_when: false # a host that cannot be read is reported with all other mistakes
      ignore_unreachable: true
      any_errors_fatal: false # for the same reason

    - name: Store the host facts
      ansible.builtin.set_fact:
        host_now: "{{ host_read }}"
        host_seen_at: "{{ now().timestamp() }}"
        host_tls_problems: "{{ hostvars | bt_tls_problems(groups, inventory_hostname, my_tls_texts, host_read) }}"

    - name: Find the release that the cluster runs
      ansible.builtin.import_tasks: tasks/cluster_release.yml

    - name: Build the bundle if one is needed
      ansible.builtin.import_tasks: tasks/bundle.yml

    - name: Check that the floating addresses are unused
      ansible.builtin.command:
        argv: "{{ [ansible_python_interpreter | default('python3'), '-I', '-'] + floating_each }}"
        stdin: "{{ 'runtime/floating.py' | bt_package_file }}"
      loop: "{{ (hostvars | bt_floating_of(groups, inventory_hostname)).values() | list }}"
      loop_control: {loop_var: floating_each}
      register: floating_probed
      changed_when: false
      check_mode: false
      failed_when: false # reported with all other mistakes
      when: host_now.facts is defined

    - name: Find clients that a change of auth_mode or tls_mode would lock out
      ansible.builtin.command:
        argv: "{{ [broker_program] + question.words + ['--json'] }}"
      delegate_to: "{{ question.host }}"
      loop: "{{ [] if enforce_anyway | default(false) | bool else hostvars | bt_lockout_questions(groups, ansible_play_hosts_all) }}"
      loop_control: {loop_var: question, label: "{{ question.step }}"}
      register: lockouts_asked
      changed_when: false
      check_mode: false
      failed_when: false # reported with all other mistakes
      run_once: true

    - name: Collect all problems
      ansible.builtin.set_fact:
        preflight_all: >-
          {{ (hostvars | bt_cluster_problems(groups, known_settings))
             + (hostvars | bt_first_day_problems(groups))
             + ('grafana/rules' | bt_shipped | bt_missing_parts(groups))
             + (preflight_needs_bundle | default(false) | ternary([bundle.problem] | select | list, []))
             + (hostvars | bt_floating_obstacles(ansible_play_hosts_all))
             + (hostvars | bt_change_problems(groups, ansible_play_hosts_all, wanted_release))
             + (lockouts_asked.results | default([]) | bt_lockouts(hostvars[inventory_hostname]))
             + preflight_more | default([])
             + (hostvars | bt_problems_of(groups, ansible_play_hosts_all, bundle if takes_bundle else {})) }}
      run_once: true

    - name: Fail if there are problems
      ansible.builtin.assert:
        that: preflight_all | length == 0
        fail_msg: "{{ preflight_all }}"
        quiet: true
      run_once: true

    - name: Show warnings
      ansible.builtin.debug:
        msg: "{{ hostvars | bt_notes(groups) }}"
      run_once: true

    - name: Mark preflight as passed
      ansible.builtin.set_fact:
        preflight_passed: true
