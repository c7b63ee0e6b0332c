---
# Deploys the canary with the release that the cluster runs. Its hosts are those of the group canaries or, without
# that group, the monitors.
- name: Canaries
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['canaries', 'monitors']) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  vars:
    # Computed; not for operators to set.
    secrets_moment: renew # the CA and the host's certificate, but not the cluster secret
    wants_canary: "{{ inventory_hostname in hostvars | broker_trio.cluster.wanted_canary_hosts(groups) }}"
  pre_tasks:
    - name: Prepare the host
      ansible.builtin.include_tasks: tasks/stateless/prepare_canary.yml
      when: wants_canary and release_wanted is not defined
      tags: [always]

    - name: Remove a canary that the inventory no longer has
      ansible.builtin.include_tasks: {file: tasks/stateless/remove.yml, apply: {tags: [canary_service]}}
      vars: {server_kind: canary}
      when: not wants_canary and 'canary' in host_now.facts.stateless | default([])
      tags: [canary_service]

    - name: End here if the host gets no canary
      ansible.builtin.meta: end_host
      when: not wants_canary
      tags: [always]

    - name: Write the canary's secret
      ansible.builtin.import_tasks: tasks/stateless/canary_secret.yml
      vars:
        secret_hosts: ["{{ inventory_hostname }}"]
      tags: [canary_configure]
  roles:
    - role: broker_trio.cluster.canary
  post_tasks:
    - name: Monitor a host that monitoring.yml does not visit
      ansible.builtin.include_tasks: tasks/stateless/node_exporter.yml
      when: needs_own_node_exporter
