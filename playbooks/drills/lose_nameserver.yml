---
# Proves that routes do not depend on any one nameserver.
# Harm: none for clients that know another nameserver.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.lose_nameserver -e pair=broker-a -e confirm=CLUSTER
- name: Lose one nameserver
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: lose_nameserver}
