---
- name: Fail if no release is given
  ansible.builtin.assert:
    that: wanted_release | length > 0
    fail_msg: "{{ bundle.problem }}"
    quiet: true

- name: Fail if no host has the release's bundle
  ansible.builtin.assert:
    that: wanted_release in [bundle.release] + host_now.facts.releases or runtime_keeper | length > 0
    fail_msg: "no host has the bundle of {{ wanted_release }}: -e runtime_bundle=FILE, the one that it was installed from"
    quiet: true
