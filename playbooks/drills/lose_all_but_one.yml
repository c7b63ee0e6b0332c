---
# Proves that one nameserver is enough for running clients.
# Harm: a degraded master would stop, so the pair must be healthy.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.lose_all_but_one -e pair=broker-a -e confirm=CLUSTER
- name: Lose all nameservers but one
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: lose_all_but_one}
