---
# The rule of 0.7 also fires for planned restarts, for ten minutes. Prometheus gets the new rules only at the end of an upgrade.
- name: Silence an alert of the old release
  ansible.builtin.include_tasks: silence.yml
  vars:
    silence_subject: "the old release of {{ broker_each.name }}"
    silence_labels: [{alertname: [PairWentOnAlone], cluster: ["{{ cluster_name | string }}"], node_id: ["{{ broker_each.name }}"]}]
    silence_seconds: 780
  when: not host_now.facts.release | default('', true) | broker_trio.cluster.has_rules_for_planned_restarts
