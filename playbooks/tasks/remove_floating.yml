---
# Removes the floating addresses of the instances in floating_gone. The process drops its address
# when it stops.
- name: Stop the floating address service
  ansible.builtin.systemd_service:
    name: "broker-trio-address@{{ floating_each }}.service"
    state: stopped
  loop: "{{ floating_gone }}"
  loop_control: {loop_var: floating_each}
  changed_when: false # it has usually stopped with its broker, and the next task reports the removal

- name: Remove the unit of the floating address
  broker_trio.cluster.rmq_gone:
    paths: ["/etc/systemd/system/broker-trio-address@{{ floating_each }}.service"]
  loop: "{{ floating_gone }}"
  loop_control: {loop_var: floating_each}
