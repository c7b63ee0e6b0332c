---
# Asks what the pair holds, and includes itself until it holds nothing or drain_polls_left is 0.
- name: Wait for the drain to progress
  broker_trio.cluster.rmq_command:
    nameservers: "{{ nameserver_addresses }}"
    program: "{{ broker_program }}"
    words: [cluster, holdings, "{{ pair }}"]
    options:
      abandon: "{{ decommission_abandon }}"
      wait: "{{ decommission_look_s | broker_trio.cluster.play_amount('decommission_look_s') }}"
  register: drain_now
  delegate_to: "{{ asking_host }}"
  run_once: true

- name: Show the remaining messages
  ansible.builtin.debug:
    msg: "{{ pair }} still has: {{ drain_now.remaining | join('; ') | default('nothing', true) }}"
  run_once: true

- name: Count the polls
  ansible.builtin.set_fact:
    drain_polls_left: "{{ drain_polls_left | int - 1 }}"

- name: Poll again
  ansible.builtin.include_tasks: drain_poll.yml
  when: drain_now.remaining | length > 0 and drain_polls_left | int > 0
