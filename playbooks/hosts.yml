---
# Prepares every host: user, directories, firewall and release. Restarts nothing.
- name: Preflight
  ansible.builtin.import_playbook: preflight.yml
  vars:
    preflight_needs_bundle: "{{ takes_bundle and (runtime_release | default('')) | length == 0 }}"
    preflight_once: true

- name: Hosts
  ansible.builtin.import_playbook: plays/hosts.yml
