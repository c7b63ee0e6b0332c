---
# Sets topics_listed, if the inventory may be of 0.10.0 and no pair fits a topic's retention. That release ignored
# the key, so such a topic must not stop a play if it exists already.
- name: Find out whether topics that no pair fits exist already
  ansible.builtin.command:
    argv: ["{{ broker_program }}", topic, list, -n, "{{ nameserver_addresses | join(';') }}", --json]
  delegate_to: "{{ asking_host if asker_read is defined else inventory_hostname }}"
  register: topics_listed
  changed_when: false
  check_mode: false
  failed_when: false # A new cluster has no program, and one that is down must be repaired.
  run_once: true
  when: hostvars | broker_trio.cluster.old_unplaced_topics(groups) | length > 0
