---
# Lets the restored brokers in claim_instances write their backups, and stops the site that they came from doing so.
- name: Begin a new lineage of backups in the bucket
  broker_trio.cluster.rmq_recover:
    program: "{{ broker_program }}"
    step: claim
    config: /etc/broker-trio/{{ broker_each.instance }}.toml
    force: "{{ supersede | default(false) | bool }}"
  loop: "{{ claim_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  when: ('ship@' ~ broker_each.instance) in hostvars | broker_trio.cluster.jobs_of(groups, inventory_hostname)
