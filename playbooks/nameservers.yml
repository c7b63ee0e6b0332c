---
- name: Hosts
  ansible.builtin.import_playbook: hosts.yml
  vars:
    prepared: nameservers

- name: Configure and start nameservers
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  roles:
    - role: broker_trio.cluster.nameserver
  post_tasks:
    - name: Wait until every nameserver is ready
      broker_trio.cluster.rmq_state:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        members: "{{ hostvars | broker_trio.cluster.servers_of(groups, ansible_play_hosts | difference(moved_nameservers), 'nameservers') }}"
        advice: the playbook scale_out finishes an interrupted addition of nameservers, the playbook status shows which server is unhealthy
      run_once: true
      tags: [nameserver_verify]

    - name: Initialize the nameservers if no host has an epoch record or a store
      broker_trio.cluster.rmq_pair:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        verb: adopt
        reason: first deployment of the cluster
      run_once: true
      when:
        - hosts_once is not defined # a recovery comes here twice, with the facts of its beginning
        - hostvars | broker_trio.cluster.is_new_cluster(groups['nameservers'] + groups['brokers'])
      tags: [nameserver_service]

    - name: Fail if a restart is not safe while a host is down
      ansible.builtin.import_tasks: tasks/check_restarts.yml
      tags: [nameserver_service]

    - name: End here if nothing must restart
      ansible.builtin.meta: end_host
      when: not (nameserver_service.stale | default(false) or restart_all | default(false))
      tags: [nameserver_service]

    - name: Find nameservers that must restart
      ansible.builtin.group_by:
        key: "nameservers_restart{{ '_late' if moved_nameservers else '' }}" # site.yml has that play
      changed_when: false
      tags: [nameserver_service]

- name: Restart changed nameservers one at a time
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers_restart']) }}"
  order: inventory
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  max_fail_percentage: 0
  become: true
  vars_files: [vars/cluster.yml]
  tags: [nameserver_service]
  tasks:
    - name: Restart this nameserver
      ansible.builtin.include_tasks: {file: tasks/restart_nameserver.yml, apply: {tags: [nameserver_service]}}

- name: Accounts
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  tags: [accounts]
  tasks:
    - name: Apply the accounts
      broker_trio.cluster.rmq_accounts:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        accounts: "{{ hostvars[inventory_hostname] | broker_trio.cluster.accounts_of | to_json }}"
        exact: "{{ accounts_exact | default(false) }}"
      register: accounts_kept
      failed_when: false # the next task shows the reason, which this one would hide
      run_once: true
      when: cluster_auth != 'disabled'
      no_log: "{{ ops_hide_secrets | default(true) }}"
      diff: false

    - name: Show the account changes
      ansible.builtin.debug:
        msg: "{{ accounts_kept.lines | default(accounts_kept.msg) }}"
      failed_when: accounts_kept.lines is not defined or (accounts_kept.is_unknown is defined and must_compare_all is defined)
      run_once: true
      when: cluster_auth != 'disabled'

    # The canaries' own play comes minutes later, and a refused canary would page before that.
    - name: Give running canaries a changed secret
      ansible.builtin.import_tasks: tasks/stateless/canary_secret.yml
      vars:
        secret_hosts: "{{ hostvars | broker_trio.cluster.deployed_canary_hosts(groups) if accounts_kept is changed else [] }}"
      run_once: true
