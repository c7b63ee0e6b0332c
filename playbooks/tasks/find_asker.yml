---
# Finds asking_host, which runs the commands for a whole play. Commands sign in with the settings of their host's
# servers, which a new, a wiped and a decommissioned host lack.
- name: Find a host that can query the cluster
  broker_trio.cluster.rmq_host:
    root: "{{ runtime_root | default('/opt/broker-trio') }}"
  delegate_to: "{{ candidate }}"
  loop: "{{ [] if deployment_plan.is_settled | default(false) else ansible_play_hosts }}" # then every host can
  loop_control: {loop_var: candidate, break_when: [asker_read | broker_trio.cluster.can_query_cluster]}
  register: asker_read
  failed_when: false # the next host is tried
  ignore_unreachable: true
  ignore_errors: true # or run_once would end the play at a lost host all the same
  run_once: true

- name: Check the releases
  ansible.builtin.import_tasks: require_release.yml
  vars: {releases_read: [asker_read]}
