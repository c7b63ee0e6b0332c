---
# Reverts all faults that a drill may have left on any host. Safe at any time. Hosts that are off stay off.
- name: Heal
  hosts: "{{ ['nameservers', 'brokers'] + groups['proxies'] | default([]) }}"
  gather_facts: false
  any_errors_fatal: true
  become: true
  tasks:
    - name: Copy the fault script
      ansible.builtin.copy:
        src: files/fault.sh
        dest: /run/broker-trio-drill.sh
        mode: "0644"

    - name: Undo every fault
      ansible.builtin.command:
        argv: [sh, /run/broker-trio-drill.sh, heal]
      register: heal_done
      changed_when: "'undone' in heal_done.stdout_lines"

    - name: Find running drill units
      ansible.builtin.command:
        argv: [systemctl, list-units, --plain, --no-legend, "broker-trio-drill*"]
      register: heal_units
      changed_when: false

    - name: Stop the drill units
      ansible.builtin.command:
        argv: "{{ ['systemctl', 'stop'] + heal_units.stdout_lines | map('split') | map('first') | list }}"
      changed_when: true
      when: heal_units.stdout_lines | length > 0

    - name: Show the verdict
      ansible.builtin.debug:
        msg: ["{{ 'NOT CHECKED: --check does not look for faults' if ansible_check_mode else verdict }}"]
      vars:
        healed: >-
          {{ ansible_play_hosts | map('extract', hostvars) | selectattr('heal_done.changed') | map(attribute='inventory_hostname') | join(', ') }}
        verdict: "{{ 'HEALED: reverted the faults on ' ~ healed if healed else 'NOTHING TO HEAL: no host has a fault of a drill' }}"
      run_once: true
      tags: [summary]
