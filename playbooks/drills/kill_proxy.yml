---
# Proves that gRPC clients go on at another proxy, and that nothing acknowledged is lost.
# Harm: the calls in flight at one proxy fail, and clients that know no other wait for it.
#   ansible-playbook -i inventory/mine broker_trio.cluster.drills.kill_proxy -e pair=broker-a -e confirm=CLUSTER
- name: Kill a proxy
  ansible.builtin.import_playbook: drill.yml
  vars: {drill: kill_proxy}
