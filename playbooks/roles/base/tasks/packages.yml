---
# Installs base_packages with the host's package manager.
- name: Install missing packages with apt
  broker_trio.cluster.rmq_debs:
    packages: "{{ base_packages }}"
  when: my_system.packages == 'apt'

- name: Install missing packages with dnf
  ansible.builtin.dnf:
    name: "{{ base_packages }}"
    use_backend: dnf4 # of all supported systems
    install_weak_deps: false
    lock_timeout: 1200
  when: my_system.packages == 'dnf'
