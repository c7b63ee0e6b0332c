---
# Adds or removes one nameserver. Each task ends on all hosts before the next begins.
- name: Note the list of this step
  ansible.builtin.set_fact:
    nameservers_listed: "{{ step.nameservers }}"
  run_once: true

- name: Start the nameserver that joins
  ansible.builtin.include_role: {name: broker_trio.cluster.nameserver}
  when: inventory_hostname == step.joining

- name: Give the list to the first servers
  broker_trio.cluster.rmq_lists:
    kinds: "{{ step.first }}"
    nameservers: "{{ step.nameservers }}"

- name: Give the list to the other servers
  broker_trio.cluster.rmq_lists:
    kinds: "{{ step.second }}"
    nameservers: "{{ step.nameservers }}"

- name: Remove the nameserver that leaves
  ansible.builtin.include_tasks: remove_nameserver.yml
  when: step.leaving | length > 0 and inventory_hostname == ansible_play_hosts[0]
