---
# Stops the nameserver on the host `step.leaving`, and removes all but its data. It runs on one host of the play.
- name: Stop monitoring the nameserver
  ansible.builtin.import_tasks: remove_targets.yml
  vars:
    target_labels: {node_type: [nameserver], host: ["{{ hostvars[step.leaving].former_name | default(step.leaving) }}"]}

- name: Stop the nameserver
  ansible.builtin.systemd_service:
    name: broker-trio-nameserver.service
    state: stopped
    enabled: false
  delegate_to: "{{ step.leaving }}"

- name: Remove the nameserver's unit and settings
  broker_trio.cluster.rmq_gone:
    paths: [/etc/systemd/system/broker-trio-nameserver.service, /etc/broker-trio/nameserver.toml]
  delegate_to: "{{ step.leaving }}"
