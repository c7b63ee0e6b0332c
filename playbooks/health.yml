---
# Checks the cluster, and fails with a list of all problems (exit code 2). Changes nothing.
- name: Health
  hosts: nameservers:brokers
  gather_facts: false
  become: true
  any_errors_fatal: false # all hosts are asked before the last task fails
  vars_files: [vars/cluster.yml]
  tags: [health]
  tasks:
    - name: Read the release of each host
      broker_trio.cluster.rmq_host:
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
      register: health_host
      failed_when: false # the checks below report a host that cannot be read
      ignore_unreachable: true

    - name: Check the releases
      ansible.builtin.import_tasks: tasks/require_release.yml
      vars: {releases_read: [health_host]}

    - name: Check the servers
      ansible.builtin.import_tasks: tasks/check_servers.yml
      vars:
        check_timeout: "{{ health_timeout | default(10) | broker_trio.cluster.play_amount('health_timeout') }}"

    - name: Fail if any check failed
      any_errors_fatal: true
      run_once: true
      ansible.builtin.assert:
        that: health_problems | length == 0
        fail_msg: "{{ health_problems | join('\n') }}"
        success_msg: healthy
      vars:
        health_problems: "{{ hostvars | broker_trio.cluster.health_problems(ansible_play_hosts_all, groups) }}"
