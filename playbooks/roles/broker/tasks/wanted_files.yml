---
# For the plan, which compares them with those that the running brokers have started with.
- name: Note the digests of each broker's settings, unit and key
  ansible.builtin.set_fact:
    broker_wanted_files: >-
      {{ broker_wanted_files | default({}) | combine({broker_each.instance:
         {'release': wanted_release, 'files': broker_digests, 'settings_sha256': broker_texts.settings | hash('sha256')} }) }}
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  no_log: "{{ ops_hide_secrets | default(true) }}" # a digest of the pair's key
