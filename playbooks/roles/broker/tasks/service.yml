---
- name: Start the broker if it is not running
  broker_trio.cluster.rmq_service:
    unit: "{{ broker_each.unit }}"
    http: "{{ broker_each.http }}"
    program: "{{ broker_program }}"
  loop: "{{ [] if 'broker' in settled_kinds else my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  register: broker_services

- name: End here if no broker was started, and none has a floating address or a job
  ansible.builtin.meta: end_role
  when:
    - broker_services is not changed
    - (host_now.facts.floating + host_now.facts.jobs + broker_jobs) | length == 0

# It starts with its broker, so this finds only one that was stopped by hand.
- name: Start the floating address service
  ansible.builtin.systemd_service:
    name: "broker-trio-address@{{ broker_floating }}.service"
    state: started
  loop: "{{ my_floating | intersect(host_now.facts.floating) | difference(my_restarting_instances) }}"
  loop_control: {loop_var: broker_floating}

- name: Install or remove the hook and the scheduled backups
  ansible.builtin.include_tasks: {file: broker_jobs.yml, apply: {tags: [broker_service]}}
  when: broker_jobs | length > 0 or host_now.facts.jobs | length > 0
