---
base_allowed: "{{ hostvars | broker_trio.cluster.allowed_addresses(groups, inventory_hostname) }}"
base_monitoring_ports: >-
  {{ ([node_exporter_port | default(9100)] if installs_node_exporter else [])
     + ([prometheus_port | default(9090), alertmanager_port | default(9093), grafana_port | default(3000)]
        if 'monitors' in group_names else []) }}
base_foreign_ports: "{{ host_now.facts.taken | map('int') | list }}" # another program may keep a proxy's port until the upgrade
base_ports: "{{ (my_ports | difference(base_foreign_ports) + base_monitoring_ports) | map('int') | unique | sort }}"
base_balancer_rule: "{{ hostvars[inventory_hostname] | broker_trio.cluster.balancer_rule(group_names) }}"
base_gossip: "{{ 'monitors' in group_names and groups['monitors'] | length > 1 }}" # between Alertmanagers
base_manager_ports: "{{ base_ports | map('regex_replace', '$', '/tcp') | list + (['9094/tcp', '9094/udp'] if base_gossip else []) }}"
base_packages: "{{ hostvars[inventory_hostname] | broker_trio.cluster.missing_packages(groups) }}"
base_sysctl_files:
  - path: /etc/sysctl.d/60-broker-trio.conf
    content: "{{ lookup('ansible.builtin.template', 'sysctl.conf.j2') }}"
    validate: sh -c '! grep -Env "^(#.*|-[A-Za-z0-9_.*/-]+ = [^ ].*)$" %s'
base_needrestart_files: "{{ [base_needrestart_file] if my_system.packages == 'apt' else [] }}" # also before it is installed
base_needrestart_file:
  path: /etc/needrestart/conf.d/broker-trio.conf
  content: |
    # Written by broker-trio's playbooks. Both replicas of a pair must never restart at once.
    $nrconf{override_rc}{qr(^broker-trio-)} = 0;
base_sysctl_apply:
  - name: sysctl
    files: [/etc/sysctl.d/60-broker-trio.conf]
    hashes: "{{ base_hashes }}"
    run: [/lib/systemd/systemd-sysctl /etc/sysctl.d/60-broker-trio.conf]
base_firewall_files:
  - path: /etc/broker-trio/firewall.nft
    content: "{{ lookup('ansible.builtin.template', 'firewall.nft.j2') }}"
    validate: nft --check --file %s
  - path: /etc/broker-trio/firewall-guard.sh
    content: "{{ lookup('ansible.builtin.file', 'firewall-guard.sh', rstrip=false) }}"
    validate: sh -n %s
  - path: /etc/systemd/system/broker-trio-firewall.service
    content: "{{ lookup('ansible.builtin.template', 'broker-trio-firewall.service.j2') }}"
    validate: "{{ verify_unit }} %s"
base_firewall_traces: # written while the firewall runs, besides its files
  - /etc/broker-trio/.applied/firewall
  - /var/lib/prometheus/node-exporter/broker-trio-firewall.prom
base_firewall_apply:
  - name: firewall
    files: "{{ base_firewall_files | map(attribute='path') | list }}"
    hashes: "{{ base_hashes }}"
    run:
      - systemctl daemon-reload
      - systemctl enable --quiet broker-trio-firewall.service
      - systemctl restart broker-trio-firewall.service
    holds: nft list table inet broker_trio
base_written: "{{ base_sysctl_files + base_firewall_files }}"
base_hashes: >-
  {{ dict(base_written | map(attribute='path') | zip(base_written | map(attribute='content') | map('hash', 'sha256'))) if ansible_check_mode else {} }}
