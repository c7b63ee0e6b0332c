---
# Runs the part of site.yml that deploys the nameservers and the accounts.
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml
  vars:
    preflight_needs_bundle: "{{ takes_bundle and (runtime_release | default('')) | length == 0 }}"
    preflight_once: true

- name: Plan
  ansible.builtin.import_playbook: plays/plan.yml
  vars: {plan_kinds: [nameserver]}

- name: Hosts
  ansible.builtin.import_playbook: plays/hosts.yml
  vars: {prepared: nameservers}

- name: Nameservers
  ansible.builtin.import_playbook: plays/nameservers.yml
