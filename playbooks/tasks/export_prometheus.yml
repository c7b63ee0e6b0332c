---
# Writes the files for an existing Prometheus, on its hosts or on the controller.
- name: Export to Prometheus
  delegate_to: "{{ scraper.host }}"
  become: "{{ scraper.become }}"
  vars:
    ansible_become: null # so that the keyword decides: the host may be the controller
    export_access: {owner: "{{ scraper.owner }}", group: "{{ scraper.group }}"}
  block:
    - name: Write the secret for scrapes
      broker_trio.cluster.rmq_files:
        folders:
          - "{{ {'path': scraper.folder} | combine(export_access) }}"
          - "{{ {'path': scraper.folder ~ '/targets'} | combine(export_access) }}"
        files: "{{ hostvars[groups['nameservers'][0]] | broker_trio.cluster.export_secret_files(scraper) }}"
      loop: "{{ hostvars[inventory_hostname] | broker_trio.cluster.export_destinations }}"
      loop_control: {loop_var: scraper}
      no_log: "{{ ops_hide_secrets | default(true) }}"
      diff: false

    - name: Write jobs, rules, route and targets
      broker_trio.cluster.rmq_files:
        files: "{{ hostvars | broker_trio.cluster.export_files(groups, scraper, export_texts) }}"
      vars:
        export_texts:
          ca.pem: "{{ cluster_trust if cluster_tls != 'disabled' else '' }}"
          targets/broker-trio.json: "{{ lookup('ansible.builtin.template', 'broker-trio.json.j2' | broker_trio.cluster.role_template_path('prometheus')) }}"
          targets/node.json: "{{ lookup('ansible.builtin.template', 'node.json.j2' | broker_trio.cluster.role_template_path('prometheus')) }}"
      loop: "{{ hostvars[inventory_hostname] | broker_trio.cluster.export_destinations }}"
      loop_control: {loop_var: scraper, label: "{{ scraper.folder }}"}
      register: export_written

- name: List the files that Prometheus and Alertmanager do not reload by themselves
  ansible.builtin.debug:
    msg: "{{ ['these files changed; include them in your configuration, and reload it:'] + export_changed }}"
  vars:
    export_changed: "{{ export_written.results | map(attribute='paths') | flatten | select('search', '[.]yml$') | unique }}"
  when: export_changed | length > 0
