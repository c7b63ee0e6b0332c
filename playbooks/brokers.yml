---
# Runs the part of site.yml that deploys the brokers.
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml
  vars:
    preflight_needs_bundle: "{{ takes_bundle and (runtime_release | default('')) | length == 0 }}"
    preflight_once: true

- name: Plan
  ansible.builtin.import_playbook: plays/plan.yml
  vars: {plan_kinds: [broker]}

- name: Hosts
  ansible.builtin.import_playbook: plays/hosts.yml
  vars: {prepared: brokers}

- name: Brokers
  ansible.builtin.import_playbook: plays/brokers.yml

- name: Restart brokers
  ansible.builtin.import_playbook: plays/restart_brokers.yml
