---
# Shows the master of each pair. Playbooks that hand pairs over import it last.
- name: Say who owns each pair now
  hosts: nameservers:brokers
  gather_facts: false
  become: true
  vars_files: [vars/cluster.yml]
  tasks:
    - name: Find a host that can ask the cluster
      ansible.builtin.import_tasks: tasks/find_asker.yml

    - name: Ask every pair
      ansible.builtin.import_tasks: tasks/ask_pairs.yml

    - name: Say who owns each pair now
      ansible.builtin.debug:
        msg: "{{ pairs_asked.results | bt_pairs_told(hostvars | bt_all_instances(groups['brokers'])) | bt_pair_lines }}"
      run_once: true
