---
# Deploys the gRPC proxy with the release that the cluster runs, on one host at a time. Its hosts are those of the
# group proxies or, without that group, the nameservers'.
- name: Proxies
  hosts: "{{ groups | broker_trio.cluster.play_pattern(groups | broker_trio.cluster.proxy_hosts) }}"
  gather_facts: false
  serial: "{{ 1 if 'restart_proxy' in groups or deployment_is_planned is not defined else '100%' }}" # only one at a time may restart
  any_errors_fatal: true
  become: true
  vars_files: [vars/cluster.yml]
  pre_tasks:
    - name: Prepare the host
      ansible.builtin.include_tasks: tasks/stateless/prepare_proxy.yml
      when: hosts_prepared is not defined
      tags: [always]
  roles:
    - role: broker_trio.cluster.grpc_proxy

- name: Remove proxies that the inventory no longer has
  hosts: "{{ groups | broker_trio.cluster.play_pattern(['nameservers', 'brokers'] + groups | broker_trio.cluster.proxy_hosts) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  vars:
    # Computed; not for operators to set.
    proxies_leaving: "{{ hostvars | broker_trio.cluster.proxies_to_remove(groups, ansible_play_hosts_all) }}"
  tags: [grpc_proxy_service]
  tasks:
    - name: End here if all proxies stay
      ansible.builtin.meta: end_play
      when: proxies_leaving | length == 0

    - name: Stop monitoring them
      ansible.builtin.import_tasks: tasks/remove_targets.yml
      vars:
        target_labels: {node_type: [proxy], host: "{{ proxies_leaving }}"}

    - name: Remove the proxy
      ansible.builtin.import_tasks: tasks/stateless/remove.yml
      vars: {server_kind: proxy}
      when: inventory_hostname in proxies_leaving
