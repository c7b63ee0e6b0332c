---
# Pauses this host's automatic pairs, or only pause_pair, for pause_seconds; 0 resumes them.
# A pair with a replica outside of the run is left alone, so that this replica can take over.
- name: Pause or resume automatic failover
  broker_trio.cluster.rmq_pause:
    nameservers: "{{ nameserver_addresses }}"
    program: "{{ broker_program }}"
    pair: "{{ pause_each.key }}"
    addresses: "{{ pause_each.value }}"
    seconds: "{{ pause_seconds }}"
  loop: "{{ hostvars | broker_trio.cluster.pairs_to_pause(groups, inventory_hostname, ansible_play_hosts_all, pause_pair | default('')) | dict2items }}"
  loop_control: {loop_var: pause_each, label: "{{ pause_each.key }}"}
