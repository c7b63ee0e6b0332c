---
# Installs Grafana, or keeps its unit and its repository's key up to date.
# Before the package, so that the next run still knows that an interrupted installation was ours.
- name: Set the port, the home page and the first password
  broker_trio.cluster.rmq_files:
    folders: [{path: "{{ grafana_drop_in | dirname }}"}]
    files:
      - path: "{{ grafana_drop_in }}"
        content: "{{ lookup('ansible.builtin.template', 'drop-in.conf.j2') }}"
  when: grafana_is_ours

- name: Renew the key of Grafana's repository
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: grafana_key.yml}
  when: grafana_unit.rc == 0

# Without the repository a real run installs nothing, so it would not correct the difference.
- name: Make sure that the playbook drift can compare Grafana
  when: grafana_from_repository and must_compare_all | default(false)
  block:
    - name: Ask Grafana's repository for its key
      ansible.builtin.uri:
        url: "{{ grafana_key_url }}"
      register: grafana_repository_response
      check_mode: false
      failed_when: false # the next task names the cause

    - name: Fail if Grafana is missing and its repository is unreachable
      ansible.builtin.fail:
        msg: >-
          {{ grafana_repository_url | urlsplit('hostname') }}: {{ grafana_repository_response.msg }};
          set grafana_repository to a mirror, grafana_package to a directory with its files, or grafana_install to false
      when: grafana_repository_response.status | default(0) != 200

- name: Install the package
  ansible.builtin.include_tasks: "grafana_{{ my_system.packages }}.yml"
  when: grafana_package | length > 0 or grafana_from_repository

# The cluster works without Grafana, so the run goes on.
- name: Give up a repository that cannot be used
  when: grafana_failures | length > 0
  vars:
    grafana_failures: "{{ [grafana_key_fetched | default({}), grafana_installed | default({})] | select('failed') | list }}"
  block:
    - name: Remove the repository, which would break every update of this host
      ansible.builtin.file:
        path: "{{ grafana_source_file }}"
        state: absent

    - name: Note why Grafana is missing
      ansible.builtin.set_fact:
        grafana_error: "{{ grafana_repository_url | urlsplit('hostname') }}: {{ grafana_failures[0].msg | split | join(' ') | truncate(200) }}"

    - name: Report that Grafana is missing
      ansible.builtin.debug:
        msg: >-
          Grafana is not installed ({{ grafana_error }}): set grafana_repository to a mirror, or grafana_package to a directory with its files
