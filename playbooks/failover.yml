---
# Replaces a lost master: -e pair=broker-a [-e to=broker-a/2]. Fences it if it is reachable, then promotes the slave, degraded.
# Refuses if more may be lost than the pair's mode allows, unless -e accept_loss=true -e reason='…'.
- name: Failover
  hosts: nameservers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    failover_members: "{{ hostvars | broker_trio.cluster.all_instances(groups['brokers']) | selectattr('name', 'eq', pair) | list }}"
    failover_hosts: "{{ failover_members | items2dict(key_name='replica', value_name='host') }}"
  tasks:
    - name: Fail if the broker is not a pair
      ansible.builtin.assert:
        that: failover_members | length > 1
        fail_msg: "{{ pair }} has {{ failover_members | length }} members in the inventory, a failover needs 2"
        quiet: true
      run_once: true

    - name: Take the lock of the cluster
      ansible.builtin.import_tasks: tasks/lock.yml

    - name: Show the plan
      ansible.builtin.debug:
        msg: >-
          plan: fence the master of {{ pair }} if it is reachable, promote
          {{ to ~ ' on ' ~ failover_hosts[to] if to | default('') in failover_hosts
          else to | default('the member that is not its master', true) }} with one copy;
          {{ 'a loss is accepted: ' ~ reason | default('no reason given') if accept_loss | default(false) | bool
          else 'refused if more may be lost than its mode allows' }}
      run_once: true

    - name: Find a host that can query the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Fence the old master if reachable and promote the slave
      broker_trio.cluster.rmq_failover:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        pair: "{{ pair }}"
        to: "{{ to | default('') }}"
        addresses: "{{ failover_members | map(attribute='address') | list }}"
        hosts: "{{ failover_hosts }}"
        accept_loss: "{{ accept_loss | default(false) | bool }}"
        reason: "{{ reason | default('') }}"
        timeout: "{{ failover_timeout | default(1) | broker_trio.cluster.play_amount('failover_timeout') }}" # short, because the lost master will not respond
      register: failover_done
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Show the result
      ansible.builtin.debug:
        msg:
          - "{{ failover_done.verdict }}: {{ failover_done.master }} is master; lost: {{ failover_done.plan.loss | default('unknown') }}"
          - "the other: {{ failover_done.fenced }}"
          - "took {{ failover_done.seconds }}; next: ansible-playbook -i INVENTORY broker_trio.cluster.rejoin -e pair={{ pair }}"
      run_once: true
