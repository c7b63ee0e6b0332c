---
# For the host of a canary on which no earlier play of this run has installed the release.
- name: Take the lock of the cluster
  ansible.builtin.import_tasks: ../lock.yml

- name: Check the host
  ansible.builtin.import_tasks: check_host.yml
  tags: [always]

- name: Prepare the host
  ansible.builtin.include_role:
    name: "broker_trio.cluster.{{ each_role }}"
  loop: "{{ ['runtime'] if base_effect is defined else ['base', 'runtime'] }}" # monitoring.yml prepares a monitor
  loop_control: {loop_var: each_role}
  when: wants_canary # again, now that the host's facts are known
  tags: [always] # the roles' own tags select their tasks
