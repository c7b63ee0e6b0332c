---
# Proves that the slave takes over, and nothing acknowledged is lost.
# Harm: no sends to this pair until the slave is promoted: seconds.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.kill_master -e pair=broker-a -e confirm=CLUSTER
- name: Kill the master
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: kill_master}
