---
# Proves that a nameserver that lost its data responds only after it has copied the others' epoch
# records. Harm: one nameserver does not respond for some seconds.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.forget_nameserver -e pair=broker-a -e confirm=CLUSTER
- name: A nameserver restarts empty
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: forget_nameserver}
