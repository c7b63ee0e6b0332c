---
# Proves that a master which the nameservers no longer hear hands over to its slave, and that no send fails.
# Harm: sends to this pair pause for a switchover. No process on the master's host reaches a nameserver meanwhile.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.cut_from_nameservers -e pair=broker-a -e confirm=CLUSTER
- name: Cut the master from the nameservers
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: cut_from_nameservers}
