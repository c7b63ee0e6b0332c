---
# Backs up stores while their brokers run: all of them, or -e pair=broker-a. Of a pair it copies the slave.
- name: Backup
  hosts: brokers
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    # Options, to be set with -e:
    backup_to: "{{ lookup('ansible.builtin.env', 'HOME') }}/broker-trio-backups" # on the controller
    backup_folder: /var/backups/broker-trio # on the hosts; needs room for what is copied
    backup_fetch: true # false leaves the backup on the host, in backup_folder, which should then be a volume of another machine
    backup_from: "" # NAME/ID of a replica, copied instead of the slave, even if the pair is not healthy
    backup_full: false # true shares no file with the previous backup
    backup_piece_bytes: 33554432
    backup_here: "{{ hostvars | broker_trio.cluster.all_instances(ansible_play_hosts_all) }}"
    backup_mine: "{{ my_broker_instances | selectattr('replica', 'in', backup_sources.values() | map(attribute='replica')) }}"
    backup_bases: "{{ (backup_fetched.results + backup_left.results) | map(attribute='base') }}" # in the order of backup_mine
    backup_all: "{{ backup_here | map(attribute='name') | unique | list }}"
    backup_names: "{{ backup_all | select('equalto', pair) | list if pair is defined else backup_all }}"
  tags: [backup]
  tasks:
    - name: Take the lock of the cluster
      ansible.builtin.import_tasks: tasks/lock.yml

    - name: Choose the backup's time stamp
      ansible.builtin.set_fact:
        backup_stamped: "{{ now(utc=true).strftime('%Y%m%dT%H%M%SZ') }}"
      run_once: true

    - name: Fail if the broker name is not in the inventory
      ansible.builtin.assert:
        that: backup_names | length > 0
        fail_msg: "no broker in this run is named {{ pair | default('') }}"
        quiet: true
      run_once: true

    - name: Find a host that can query the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Get the status of each pair
      ansible.builtin.command:
        argv: ["{{ broker_program }}", pair, status, "{{ backup_name }}", -n, "{{ nameserver_addresses | join(';') }}", --json]
      loop: "{{ backup_names }}"
      loop_control: {loop_var: backup_name}
      register: backup_status
      changed_when: false
      check_mode: false
      failed_when: false
      delegate_to: "{{ asking_host }}"
      run_once: true

    - name: Choose the replicas to copy
      ansible.builtin.set_fact:
        backup_sources: "{{ backup_status.results | broker_trio.cluster.backup_sources(hostvars, groups['brokers'], backup_from) }}"

    - name: Fail if a broker cannot be copied
      ansible.builtin.assert:
        that: backup_problems | length == 0
        fail_msg: "{{ backup_problems | join('\n') }}"
        quiet: true
      run_once: true
      vars:
        backup_left_out: "{{ backup_sources.values() | map(attribute='replica') | difference(backup_here | map(attribute='replica')) }}"
        backup_problems: >-
          {{ (backup_sources.values() | map(attribute='problem') | select | list)
             + (backup_left_out | select | map('regex_replace', '$', ' is to be copied and --limit leaves out its host') | list) }}

    - name: Show the plan
      ansible.builtin.debug:
        msg: "plan: copy {{ backup_sources.values() | map(attribute='replica') | join(', ') }} to {{ backup_to if backup_fetch | bool else backup_folder }}"
      run_once: true

    - name: Read the releases of the hosts that copy
      broker_trio.cluster.rmq_host:
        root: "{{ runtime_root | default('/opt/broker-trio') }}"
      register: backup_host
      when: backup_mine | length > 0

    - name: Check the releases
      ansible.builtin.import_tasks: tasks/require_release.yml
      vars: {releases_read: [backup_host]}

    - name: Find the previous backup on the controller
      broker_trio.cluster.rmq_backup: &latest
        state: latest
        program: "{{ broker_program }}"
        folder: "{{ backup_to if backup_fetch | bool else backup_folder }}"
        cluster: "{{ cluster_name }}"
        broker_name: "{{ broker_each.name }}"
      loop: "{{ backup_mine if backup_fetch | bool and not backup_full | bool else [] }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      register: backup_fetched
      delegate_to: localhost
      become: false
      vars:
        ansible_become: false # the inventory's variable would override the keyword
        ansible_python_interpreter: "{{ ansible_playbook_python }}"

    - name: Find the previous backup on the host
      broker_trio.cluster.rmq_backup: *latest
      loop: "{{ backup_mine if not backup_fetch | bool and not backup_full | bool else [] }}"
      loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
      register: backup_left

    - name: Copy the store up to the confirmed offset
      broker_trio.cluster.rmq_backup:
        nameservers: "{{ nameserver_addresses }}"
        program: "{{ broker_program }}"
        broker_name: "{{ broker_each.name }}"
        replica: "{{ broker_each.replica }}"
        address: "{{ broker_each.address }}"
        pair: "{{ hostvars | broker_trio.cluster.peer_of(groups['brokers'], broker_each.name, broker_each.id) | length > 0 }}"
        data: "{{ broker_each.data }}"
        settings: "/etc/broker-trio/{{ broker_each.instance }}.toml"
        cluster: "{{ cluster_name }}"
        folder: "{{ backup_folder }}/{{ broker_each.name }}-{{ backup_stamped }}"
        piece_bytes: "{{ backup_piece_bytes }}"
        base: "{{ backup_bases[backup_number] | default({}) }}"
        base_is_here: "{{ not backup_fetch | bool }}"
      loop: "{{ backup_mine }}"
      loop_control: {loop_var: broker_each, index_var: backup_number, label: "{{ broker_each.replica }}"}
      register: backup_taken

    - name: Fetch and verify the backup, delete it on the host
      ansible.builtin.include_tasks: {file: tasks/backup_fetch.yml, apply: {tags: [backup]}}
      loop: "{{ backup_taken.results }}"
      loop_control: {loop_var: backup_each, label: "{{ backup_each.manifest.replica | default('') }}"}
      when: backup_fetch | bool and not ansible_check_mode

    - name: Show the range of each backup
      ansible.builtin.debug:
        msg: >-
          {{ 'would be covered, ' if ansible_check_mode else '' }}{{ each_manifest.broker }}: log {{ each_manifest.begin }} to
          {{ each_manifest.end }} of {{ each_manifest.replica }},
          epoch {{ each_manifest.epoch | first | default('none') }}{{ '' if ansible_check_mode else ', ' ~ each_manifest.files | length ~ ' files' }},
          {{ backup_taken.results[backup_number].copied_bytes }} new bytes of the log;
          {{ backup_to if backup_fetch | bool else backup_folder }}/{{ each_manifest.broker }}-{{ backup_stamped }}
      loop: "{{ backup_taken.results | map(attribute='manifest') }}"
      loop_control: {loop_var: each_manifest, index_var: backup_number, label: "{{ each_manifest.replica }}"}
