---
- name: Start the broker if it is not running
  broker_trio.cluster.rmq_service:
    unit: "{{ broker_each.unit }}"
    stamp: "/run/broker-trio/{{ broker_each.instance }}/started"
    http: "{{ broker_each.http }}"
    files: "{{ broker_files }}"
    release: "{{ wanted_release }}"
    program: "{{ broker_program }}"
    hashes: "{{ broker_hashes }}"
    applied: "{{ [broker_paths.settings] if broker_each.instance in broker_live else [] }}"
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  register: broker_services

- name: Find brokers that run with outdated files
  ansible.builtin.set_fact:
    broker_stale: "{{ broker_services.results | selectattr('stale') | map(attribute='broker_each.instance') | list }}"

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
  loop: "{{ my_floating | intersect(host_now.facts.floating) | difference(broker_stale) }}"
  loop_control: {loop_var: broker_floating}

- name: Install or remove the hook and the scheduled backups
  ansible.builtin.include_tasks: {file: broker_jobs.yml, apply: {tags: [broker_service]}}
  when: broker_jobs | length > 0 or host_now.facts.jobs | length > 0
