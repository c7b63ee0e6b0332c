---
- name: Count the unread messages that new settings would delete
  broker_trio.cluster.rmq_settings:
    nameservers: "{{ nameserver_addresses }}"
    program: "{{ broker_program }}"
    address: "{{ broker_each.address }}"
    state: compared
    unit: "{{ broker_each.unit }}"
    path: "{{ broker_paths.settings }}"
    content: "{{ lookup('ansible.builtin.template', 'broker.toml.j2') }}"
    delete_unread: "{{ broker_delete_unread | bool or must_compare_all | default(false) }}"
    max_unread: "{{ broker_max_unread }}"
    must_compare: "{{ must_compare_all | default(false) }}"
  loop: "{{ my_broker_instances | rejectattr('address', 'in', deployment_plan.with_wanted_settings | default([])) }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  register: broker_compared

- name: Fail if a broker cannot count what stricter settings would delete
  ansible.builtin.fail:
    msg: >-
      {{ broker_uncounted | join('; ') }}. Run this without that change first, so that the broker runs and can count,
      or accept the loss with -e broker_delete_unread=true
  vars:
    broker_uncounted: "{{ broker_compared.results | broker_trio.cluster.uncounted_deletions }}"
  when: broker_uncounted | length > 0

- name: Render the unit of the floating address
  broker_trio.cluster.rmq_files:
    files:
      - path: "/etc/systemd/system/broker-trio-address@{{ broker_floating }}.service"
        content: "{{ lookup('ansible.builtin.template', 'broker-trio-address@.service.j2') }}"
        validate: "{{ verify_unit }} %s"
  loop: "{{ my_floating }}"
  loop_control: {loop_var: broker_floating}

- name: Render configuration and unit
  broker_trio.cluster.rmq_files:
    folders:
      - {path: "{{ broker_each.data }}", owner: "{{ broker_user }}", group: "{{ broker_user }}", mode: "0750"}
      - {path: "{{ broker_paths.dropin | dirname }}"}
    files:
      - path: "{{ broker_paths.settings }}"
        content: "{{ broker_texts.settings }}"
        group: "{{ broker_user }}"
        mode: "0640"
        validate: "{{ runtime_root | default('/opt/broker-trio') }}/{{ wanted_release }}/bin/broker-trio broker --check --config %s"
      - path: "{{ broker_slice }}"
        content: "{{ broker_slice_text }}"
        validate: "{{ verify_unit }} %s"
      - path: "{{ broker_paths.unit }}"
        content: "{{ broker_texts.unit }}"
        validate: "{{ verify_unit }} %s"
      - path: "{{ broker_paths.dropin }}"
        content: "{{ broker_texts.dropin }}"
        validate: "{{ broker_dropin_check }}"
    apply:
      - {name: slice, files: ["{{ broker_slice }}"], run: [systemctl daemon-reload]} # a new weight needs no restart
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}

- name: Apply retention, disk limits and quotas
  broker_trio.cluster.rmq_settings:
    nameservers: "{{ nameserver_addresses }}"
    program: "{{ broker_program }}"
    address: "{{ broker_differing.broker_each.address }}"
    state: reloaded
    changes: "{{ broker_differing.changes }}"
    allowed_unread: "{{ broker_differing.allowed_unread | default(omit) }}"
  loop: "{{ broker_compared.results | selectattr('changes') }}"
  loop_control: {loop_var: broker_differing, label: "{{ broker_differing.broker_each.replica }}"}
  register: broker_reloaded

- name: Show the applied settings
  ansible.builtin.debug:
    msg: >-
      {{ broker_change.0.broker_differing.broker_each.replica }}: {{ broker_change.1.key }} from {{ broker_change.1.before }}
      to {{ broker_change.1.after }}, which needs no restart
  loop: "{{ broker_reloaded.results | default([]) | subelements('changes', skip_missing=true) }}"
  loop_control: {loop_var: broker_change, label: "{{ broker_change.1.key }}"}
