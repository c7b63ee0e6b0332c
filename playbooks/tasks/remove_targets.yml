---
# Stops Prometheus from scraping the targets that match target_labels, so that their planned end raises no alert.
- name: Remove the scrape targets of each Prometheus
  broker_trio.cluster.rmq_targets:
    paths: ["{{ scraper.folder }}/targets/broker-trio.json", "{{ scraper.folder }}/targets/node.json"]
    labels: "{{ target_labels }}"
  become: "{{ scraper.become }}"
  delegate_to: "{{ scraper.host }}"
  vars:
    ansible_become: null # so that the keyword decides: the host may be the controller
  loop: "{{ hostvars[inventory_hostname] | broker_trio.cluster.prometheus_servers(groups) }}"
  loop_control: {loop_var: scraper, label: "{{ scraper.host }}"}
  when: inventory_hostname == ansible_play_hosts[0] # with run_once, an unreachable monitor would end the play
  ignore_unreachable: true
  any_errors_fatal: false
  register: targets_removed
