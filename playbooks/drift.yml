---
# Compares the hosts with the inventory. The callback recap_json prints the verdict and sets the exit code.
- name: Begin the comparison
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  tags: [always]
  tasks:
    - name: Fail unless this is a dry run
      ansible.builtin.assert:
        that: ansible_check_mode
        fail_msg: the playbook drift must change nothing, so run it with --check
        quiet: true
      run_once: true

    - name: Request a verdict
      ansible.builtin.set_stats:
        data: {drift: unknown}
        aggregate: false
      run_once: true

- name: Compare
  ansible.builtin.import_playbook: site.yml
  vars: {must_compare_all: true}
