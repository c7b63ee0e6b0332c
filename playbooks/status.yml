---
# Shows nameservers, brokers, each pair's master, the result of the health check, and after a loss the playbook that fits:
# as a table, and as `told` in the JSON recap. An unhealthy cluster does not fail it: health.yml does.
- name: Gather facts of the hosts
  hosts: nameservers:brokers
  gather_facts: false
  any_errors_fatal: false
  become: true
  vars_files: [vars/cluster.yml]
  tags: [status]
  tasks:
    - name: Gather facts of every host
      broker_trio.cluster.rmq_host:
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
        paths: "{{ my_paths }}"
      ignore_unreachable: true
      register: host_read

    - name: Check the releases
      ansible.builtin.import_tasks: tasks/require_release.yml
      vars: {releases_read: [host_read]}

    - name: Sort the hosts by whether a release is installed
      ansible.builtin.group_by:
        key: "status_{{ 'asked' if host_read.facts.release | default('') | length > 0 else 'silent' }}"
      changed_when: false

    - name: Check the servers once
      ansible.builtin.import_tasks: tasks/check_servers.yml
      vars:
        check_timeout: 0
      when: not host_read.unreachable | default(false)

    - name: Report what the hosts show if none can query the cluster
      when: groups['status_asked'] | default([]) | length == 0
      run_once: true
      vars:
        status_loss: "{{ hostvars | broker_trio.cluster.loss_advice(groups) }}"
        status_health: "{{ hostvars | broker_trio.cluster.health_report(groups) }}"
        status_reason: "no host can query the cluster; unreachable or without a release: {{ groups['status_silent'] | join(', ') }}"
      block:
        - name: Store the advice in the JSON recap
          ansible.builtin.set_stats:
            data: {loss: "{{ status_loss }}", health: "{{ status_health }}"}

        - name: Report that no host can query the cluster
          ansible.builtin.debug:
            msg: "{{ [status_reason] + status_loss.lines }}"

- name: Status
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['status_asked']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tags: [status]
  vars:
    status_instances: "{{ hostvars | broker_trio.cluster.all_instances(groups['brokers']) }}"
    status_now: >-
      {{ status_nameservers | broker_trio.cluster.status_report(status_brokers, pairs_asked, status_instances, groups['status_silent'] | default([])) }}
    status_loss: "{{ hostvars | broker_trio.cluster.loss_advice(groups, status_now, pairs_asked.results | default([])) }}"
    status_health: "{{ hostvars | broker_trio.cluster.health_report(groups, status_loss.playbook) }}"
  tasks:
    - name: Find a host that can query the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Query every nameserver
      ansible.builtin.command:
        argv: ["{{ broker_program }}", cluster, nameservers, -n, "{{ nameserver_addresses | join(';') }}", --json]
      register: status_nameservers
      changed_when: false
      check_mode: false
      failed_when: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Query every broker
      ansible.builtin.command:
        argv: ["{{ broker_program }}", cluster, list, -n, "{{ nameserver_addresses | join(';') }}", --json]
      register: status_brokers
      changed_when: false
      check_mode: false
      failed_when: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Query every pair
      ansible.builtin.import_tasks: tasks/ask_pairs.yml

    - name: Store the status in the JSON recap
      ansible.builtin.set_stats:
        data: {status: "{{ status_now }}", loss: "{{ status_loss }}", health: "{{ status_health }}"}
      run_once: true

    - name: Show the status
      ansible.builtin.debug:
        msg: >-
          {{ status_now | broker_trio.cluster.status_lines(status_instances, dict(nameserver_addresses | zip(groups['nameservers'])))
             + status_health.lines + status_loss.lines }}
      run_once: true
