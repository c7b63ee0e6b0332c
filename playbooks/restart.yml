---
# Restarts all nameservers, brokers and proxies, or those of --limit, one host at a time. Each must be ready before the next.
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml
  vars: {preflight_needs_all: a rolling restart would stop a second server}

- name: Sort brokers by their current role
  hosts: brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tags: [restart_brokers]
  vars:
    restart_all: true
  tasks:
    - name: Sort the brokers
      ansible.builtin.include_tasks: {file: tasks/sort_brokers.yml, apply: {tags: [restart_brokers]}}

- name: Show the plan
  hosts: nameservers:brokers
  gather_facts: false
  any_errors_fatal: true
  tags: [always]
  tasks:
    - name: Show the plan
      ansible.builtin.debug:
        msg: "{{ groups | broker_trio.cluster.restart_plan(ansible_play_hosts_all, ansible_run_tags) }}"
      run_once: true

- name: Restart nameservers one at a time
  hosts: nameservers
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tags: [restart_nameservers]
  vars:
    runtime_release: "{{ host_now.facts.release }}"
  tasks:
    - name: Restart this nameserver
      ansible.builtin.include_tasks: {file: tasks/restart_nameserver.yml, apply: {tags: [restart_nameservers]}}

- name: Restart brokers one at a time, slaves first
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['brokers_restart_learner', 'brokers_restart_slave', 'brokers_restart_master']) }}"
  order: inventory
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tags: [restart_brokers]
  vars:
    runtime_release: "{{ host_now.facts.release }}"
  tasks:
    - name: Restart each instance
      ansible.builtin.include_tasks: {file: tasks/restart_broker.yml, apply: {tags: [restart_brokers]}}
      loop: "{{ my_broker_instances }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}

- name: Restart proxies one at a time
  hosts: "{{ groups | broker_trio.cluster.play_pattern(groups | broker_trio.cluster.proxy_hosts) }}"
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  become: true
  vars:
    server: "{{ hostvars[inventory_hostname] | broker_trio.cluster.stateless_service('proxy') }}"
  tags: [restart_proxies]
  tasks:
    - name: Check for the proxy's unit # site.yml may not have deployed it yet
      ansible.builtin.stat:
        path: "{{ server.unit_file }}"
      register: restart_unit

    - name: Restart the proxy
      ansible.builtin.systemd_service:
        name: "{{ server.unit }}"
        state: restarted
      when: restart_unit.stat.exists

    - name: Wait for the proxy
      ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: server_verify.yml}
      when: restart_unit.stat.exists

- name: Show the master of each pair
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tags: [restart_brokers]
  tasks:
    - name: Show the masters
      ansible.builtin.import_tasks: tasks/show_masters.yml
