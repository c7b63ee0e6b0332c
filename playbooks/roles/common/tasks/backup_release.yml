---
# Installs a release with the commands for backups beside an older one, which goes on running.
# It is that of the bundle or, if the bundle is older too, that of the controller's package.
- name: Choose the bundle with the commands for backups
  ansible.builtin.set_fact:
    common_backup_bundle: "{{ bundle if [bundle.release] | broker_trio.cluster.backup_release else {'path': ''} }}"

- name: Build a bundle with the commands for backups
  ansible.builtin.include_tasks: {file: bundle.yml, apply: {tags: [always]}}
  vars:
    wants_bundle: true
    bundle: "{{ common_backup_bundle }}"

- name: Read the bundle with the commands for backups
  ansible.builtin.set_fact:
    common_backup_bundle: "{{ hostvars.localhost.common_built_bundle | broker_trio.cluster.bundle_facts(hostvars.localhost.common_built_bundle_error) }}"
  when: not common_backup_bundle.path

- name: Fail without a bundle that has the commands for backups
  ansible.builtin.assert:
    that: not common_backup_bundle.problem
    fail_msg: "backups need 0.11.0 or later beside this host's release, and {{ common_backup_bundle.problem }}"
    quiet: true

- name: Install the release with the commands for backups
  ansible.builtin.include_tasks: {file: "{{ backup_install_step }}", apply: {tags: [always]}}
  loop: "{{ ['install_release.yml'] + (['selinux.yml'] if host_now.facts.selinux | default('') else []) }}"
  loop_control: {loop_var: backup_install_step}
  vars:
    runtime_root: "{{ hostvars[inventory_hostname].runtime_root | default('/opt/broker-trio') }}"
    runtime_tar: "{{ runtime_root }}/bundles/{{ wanted_release }}.tar"
    runtime_keeper: ""
    bundle: "{{ common_backup_bundle }}"
    wanted_release: "{{ common_backup_bundle.release }}"
