---
- name: Read which replica is the master
  ansible.builtin.slurp:
    src: "{{ drill_directory }}/run.json"
  register: drill_run

- name: Find the hosts of each step
  ansible.builtin.set_fact:
    drill_plan: "{{ drill_run.content | b64decode | from_json | broker_trio.cluster.drill_steps(hostvars, groups, drill_person | bool) }}"

# It comes from the controller, because the host may run another release.
- name: Copy the conductor to this host
  ansible.builtin.shell:
    cmd: umask 022 && base64 --decode > /run/broker-trio-drill.pyz
    stdin: "{{ drill_plan | broker_trio.cluster.drill_conductor_archive }}"
  changed_when: true

- name: Start the conductor in a unit that ends with the ledger's
  ansible.builtin.command:
    argv:
      - systemd-run
      - --unit={{ drill_conductor_unit }}
      - --collect
      - --property=BindsTo={{ drill_unit }}
      - --property=After={{ drill_unit }}
      - --property=StandardError=append:{{ drill_directory }}.log
      - "{{ broker_program | dirname }}/python"
      - -I
      - /run/broker-trio-drill.pyz
      - "{{ drill_directory }}"
      - "{{ broker_program }}"
  changed_when: true
