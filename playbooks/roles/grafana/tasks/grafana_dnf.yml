---
# Installs Grafana with dnf.
- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ grafana_package }}/"
    dest: "{{ grafana_directory }}/"
    owner: root
    group: root
    mode: "0644"
    directory_mode: "0755"
  when: not grafana_from_repository and not ansible_check_mode

- name: Add Grafana's repository
  ansible.builtin.yum_repository:
    name: broker-trio-grafana
    description: Grafana
    reposdir: "{{ my_system.grafana.sources }}"
    baseurl: "{{ grafana_repository_url }}"
    gpgkey: "{{ grafana_key_url }}"
    gpgcheck: true
  when: grafana_from_repository

- name: Install Grafana
  ansible.builtin.dnf:
    name: "{{ my_system.grafana.package if grafana_from_repository else copied }}"
    use_backend: dnf4 # of all supported systems
    disablerepo: "{{ [] if grafana_from_repository else ['*'] }}"
    disable_gpg_check: "{{ not grafana_from_repository }}" # the operator chose these files, and no key comes with them
  vars:
    copied: "{{ query('ansible.builtin.fileglob', grafana_package ~ '/*.rpm') | map('basename') | map('regex_replace', '^', grafana_directory ~ '/') }}"
  register: grafana_installed
  ignore_errors: "{{ grafana_from_repository }}" # the role reports it
  when: not ansible_check_mode # the repository or the files are not there yet
