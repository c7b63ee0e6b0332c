---
# For the host of a proxy that hosts.yml has not prepared in this run.
- name: Take the lock of the cluster
  ansible.builtin.import_tasks: ../lock.yml

- name: Check the host
  ansible.builtin.import_tasks: check_host.yml
  vars:
    more_problems: "{{ hostvars[inventory_hostname] | broker_trio.cluster.stateless_secret_problems }}"
  tags: [always]

- name: Prepare the host
  ansible.builtin.include_role:
    name: "broker_trio.cluster.{{ each_role }}"
  loop: [base, runtime]
  loop_control: {loop_var: each_role}
  tags: [always] # the roles' own tags select their tasks
