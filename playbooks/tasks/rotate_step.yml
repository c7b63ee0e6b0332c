---
# One step of rotate.yml on all hosts; it ends when every server has read it.
- name: Write the secret files for the step {{ rotate_step }}
  broker_trio.cluster.rmq_rotate:
    secrets: "{{ hostvars[inventory_hostname] | broker_trio.cluster.rotated_secrets(what) }}"
    step: "{{ rotate_step }}"
  when: what != 'ca'
  no_log: "{{ ops_hide_secrets | default(true) }}"
  diff: false

- name: Rotate the CA
  ansible.builtin.include_tasks: rotate_ca.yml
  when: what == 'ca'

- name: Read the digests of the files
  broker_trio.cluster.rmq_host:
  register: host_now

- name: Wait until every server has loaded the step {{ rotate_step }}
  broker_trio.cluster.rmq_known:
    nameservers: "{{ nameserver_addresses }}"
    program: "{{ broker_program }}"
    known: "{{ hostvars | broker_trio.cluster.expected_digests(groups, what) }}"
    at_least: "{{ hostvars | broker_trio.cluster.reload_seconds(groups, what) }}"
  run_once: true
