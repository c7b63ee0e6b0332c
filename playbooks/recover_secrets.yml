---
# Writes the secrets and the CA's certificate that the inventory has lost, from the hosts. Changes no host, replaces no file.
- name: Recover secrets
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers', 'monitors']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    # Computed; not for operators to set. It has secrets, so it is never kept as a fact.
    recovery: "{{ hostvars | broker_trio.cluster.secret_recovery_plan(ansible_play_hosts_all) }}"
  tasks:
    - name: Read the secrets of every host
      broker_trio.cluster.rmq_secrets:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
      register: secrets_read
      ignore_unreachable: true # the others have the same secrets
      no_log: "{{ ops_hide_secrets | default(true) }}"

    - name: Fail if no host responds
      ansible.builtin.assert:
        that: recovery.problems | length == 0
        fail_msg: "{{ recovery.problems | join('\n') }}"
        quiet: true
      run_once: true

    - name: Show the plan
      ansible.builtin.debug:
        msg: "{{ recovery.lines }}"
      run_once: true

    - name: Write the files
      delegate_to: localhost
      become: false
      run_once: true
      no_log: "{{ ops_hide_secrets | default(true) }}"
      diff: false
      vars:
        ansible_become: false # the inventory's variable would override the keyword
        ansible_python_interpreter: "{{ ansible_playbook_python }}"
      block:
        - name: Create their directories
          ansible.builtin.file:
            path: "{{ recovered_file.path | dirname }}"
            state: directory
            mode: u+rwx
          loop: "{{ recovery.files }}"
          loop_control: {loop_var: recovered_file}

        - name: Write the recovered files
          ansible.builtin.copy:
            dest: "{{ recovered_file.path }}"
            content: "{{ recovered_file.content }}"
            mode: "{{ recovered_file.mode }}"
            force: false
          loop: "{{ recovery.files }}"
          loop_control: {loop_var: recovered_file}
