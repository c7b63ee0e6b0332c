---
# Proves that clients that know a route need no nameserver.
# Harm: new clients find no route for a minute.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.lose_all_nameservers -e pair=broker-a -e confirm=CLUSTER
- name: Lose all nameservers for a minute
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: lose_all_nameservers}
