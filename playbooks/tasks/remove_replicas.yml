---
# Stops this host's instances in replicas_gone, and removes all but their stores. target_labels match their scrape targets.
- name: Stop the replicas
  ansible.builtin.systemd_service:
    name: "{{ broker_each.unit }}"
    state: stopped
    enabled: false
  loop: "{{ replicas_gone }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  when: broker_each.instance in host_now.facts.configured

- name: Stop monitoring the replicas
  ansible.builtin.import_tasks: remove_targets.yml

- name: Remove the floating address
  ansible.builtin.import_tasks: remove_floating.yml
  vars:
    floating_gone: "{{ replicas_gone | map(attribute='instance') | intersect(host_now.facts.floating) }}"

- name: Remove the replicas' hooks and backup schedules
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: remove_jobs.yml}
  vars:
    jobs_gone: >- # restore_drill.yml leaves metrics without a unit
      {{ ['backup', 'ship', 'hook'] | product(replicas_gone | map(attribute='instance')) | map('join', '@') | intersect(host_now.facts.jobs)
         | union(['restore-drill'] | product(replicas_gone | map(attribute='instance')) | map('join', '@') | list) }}

- name: Delete the replicas' configuration so that they cannot start
  broker_trio.cluster.rmq_gone:
    paths:
      - "/etc/broker-trio/{{ broker_each.instance }}.toml"
      - "/etc/broker-trio/credentials/{{ broker_each.instance }}.pair-key"
      - "/etc/broker-trio/secrets/{{ broker_each.instance }}.pair-key"
      - "/etc/systemd/system/{{ broker_each.unit }}.d"
      - "/etc/broker-trio/{{ broker_each.instance }}.empty"
  loop: "{{ replicas_gone }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
