---
# Writes the files of the nameservers, starts and restarts them as the plan says, and applies the accounts.
- name: Configure and start nameservers
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [../vars/cluster.yml]
  pre_tasks:
    - name: Skip a nameserver that joins in a step of its own
      ansible.builtin.meta: end_host
      when: nameservers_listed is defined and my_nameserver.address not in nameservers_listed
      tags: [always]
  roles:
    - role: broker_trio.cluster.nameserver
  post_tasks:
    - name: Wait until every nameserver is ready
      broker_trio.cluster.rmq_state:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        members: "{{ hostvars | broker_trio.cluster.servers_of(groups, ansible_play_hosts, 'nameservers') }}"
        advice: the playbook status shows which server is unhealthy
      run_once: true
      when: "'nameserver' not in settled_kinds or not is_firewall_unchanged"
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

- name: Rolling restart
  ansible.builtin.import_playbook: restart.yml
  vars: {restart_kind: nameserver}
  tags: [nameserver_service]

- name: Accounts
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [../vars/cluster.yml]
  tags: [accounts]
  tasks:
    - name: Skip a nameserver that joins in a step of its own
      ansible.builtin.meta: end_host
      when: nameservers_listed is defined and my_nameserver.address not in nameservers_listed
      tags: [always]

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
      ansible.builtin.import_tasks: ../tasks/stateless/canary_secret.yml
      vars:
        secret_hosts: "{{ hostvars | broker_trio.cluster.deployed_canary_hosts(groups) if accounts_kept is changed else [] }}"
      run_once: true
