---
# Installs the bundle's release: on nameservers, slaves, then masters, which switch over first; one at a time.
# The previous release stays installed for rollback.yml.
- name: Check that the cluster is healthy before any change
  ansible.builtin.import_playbook: health.yml

- name: Deploy the release
  ansible.builtin.import_playbook: site.yml
  vars:
    brings_release: true # otherwise every host keeps its release

- name: Show the master of each pair
  ansible.builtin.import_playbook: owners.yml
  tags: [broker_service]
