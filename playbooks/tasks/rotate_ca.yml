---
# Each step changes the inventory first, so that site.yml can run while clients get the new CA.
- name: Update the inventory
  delegate_to: localhost
  become: false
  run_once: true
  diff: false
  vars:
    ansible_become: false # the inventory's variable would override the keyword
    ansible_python_interpreter: "{{ ansible_playbook_python }}"
  block:
    - name: Add the next CA to ca.pem of the inventory
      ansible.builtin.copy:
        content: "{{ my_tls_texts.trust | broker_trio.cluster.combined_ca_pem(rotate_next_certificate, rotate_next_key) }}"
        dest: "{{ rotate_directory }}/ca.pem"
        mode: "0644"
      vars:
        rotate_next_certificate: "{{ lookup('ansible.builtin.file', rotate_directory ~ '/next/ca.pem') }}"
        rotate_next_key: "{{ lookup('ansible.builtin.file', rotate_directory ~ '/next/ca.key') }}"
      when: rotate_step == 'accept'

    - name: Replace a file of the inventory's CA by the next one
      ansible.builtin.copy:
        src: "{{ rotate_directory }}/next/{{ rotate_file }}"
        dest: "{{ rotate_directory }}/{{ rotate_file }}"
        remote_src: true # so that an encrypted key stays encrypted
        mode: preserve
      vars:
        rotate_file: "{{ 'ca.key' if rotate_step == 'use' else 'ca.pem' }}"
      when: rotate_step != 'accept'

- name: Update the hosts
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: secret_files.yml}
  vars:
    secrets_moment: "{{ 'renew' if rotate_step == 'use' else 'trust' }}"

- name: Copy the CAs to Prometheus
  broker_trio.cluster.rmq_files:
    files: [{path: "{{ scraper.folder }}/ca.pem", content: "{{ cluster_trust }}", owner: "{{ scraper.owner }}", group: "{{ scraper.group }}"}]
  become: "{{ scraper.become }}"
  delegate_to: "{{ scraper.host }}"
  vars:
    ansible_become: null # so that the keyword decides: the host may be the controller
  loop: "{{ hostvars[inventory_hostname] | broker_trio.cluster.prometheus_servers(groups) }}"
  loop_control: {loop_var: scraper, label: "{{ scraper.host }}"}
  run_once: true
