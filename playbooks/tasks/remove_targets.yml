---
# Stops the monitors from scraping the targets that match target_labels, so that their planned end raises no alert.
- name: Remove the scrape targets on each monitor
  rmq_targets:
    paths: ["{{ target_folder }}/broker-trio.json", "{{ target_folder }}/node.json"]
    labels: "{{ target_labels }}"
  vars:
    target_folder: /etc/prometheus/broker-trio/targets
  delegate_to: "{{ target_monitor }}"
  loop: "{{ groups['monitors'] | default([]) }}"
  loop_control: {loop_var: target_monitor}
  when: inventory_hostname == ansible_play_hosts[0] # with run_once, an unreachable monitor would end the play
  ignore_unreachable: true
  any_errors_fatal: false
  register: targets_removed
