---
- name: Install missing packages
  ansible.builtin.include_tasks: {file: packages.yml, apply: {tags: [base_install]}}
  when: base_packages | length > 0

- name: Create the user and the directories
  broker_trio.cluster.rmq_files:
    user: {name: "{{ base_user }}", home: /var/lib/broker-trio}
    folders:
      - {path: /etc/broker-trio, group: "{{ base_user }}", mode: "0750"}
      - {path: /etc/broker-trio/credentials, mode: "0700"}
      - {path: /var/lib/broker-trio, owner: "{{ base_user }}", group: "{{ base_user }}", mode: "0750"}
