---
# Installs the jobs in broker_jobs beside this host's brokers, and removes all others.
- name: Give the host the bucket's settings
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: bucket_file.yml}
  when: broker_jobs | select('match', 'ship@') | list | length > 0

- name: Start the continuous backups
  broker_trio.cluster.rmq_files:
    files:
      - path: "{{ broker_job_unit }}.service"
        content: "{{ lookup('ansible.builtin.template', 'broker-trio-ship@.service.j2') }}"
        validate: "{{ verify_unit }} %s"
    apply:
      - name: "{{ broker_job }}"
        files: ["{{ broker_job_unit }}.service", "{{ broker_paths.settings }}", /etc/broker-trio/backup/bucket.toml]
        hashes: "{{ broker_hashes }}"
        run:
          - systemctl daemon-reload
          - systemctl enable --quiet broker-trio-{{ broker_job }}.service
          - systemctl restart broker-trio-{{ broker_job }}.service
        holds: systemctl is-active --quiet broker-trio-{{ broker_job }}.service
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  vars: {broker_job: "ship@{{ broker_each.instance }}"}
  when: broker_job in broker_jobs

- name: Check the bucket
  ansible.builtin.command:
    argv: ["{{ wanted_program }}", backup, check]
  register: broker_bucket_checked
  changed_when: false
  check_mode: false
  failed_when: false # the summary has the cause, and a broker must start without its bucket
  when:
    - broker_jobs | select('match', 'ship@') | list | length > 0
    - not ansible_check_mode

- name: Schedule the backups
  broker_trio.cluster.rmq_files:
    files:
      - path: "{{ broker_job_unit }}.service"
        content: "{{ lookup('ansible.builtin.template', 'broker-trio-backup@.service.j2') }}"
        validate: "{{ verify_unit }} %s"
      - path: "{{ broker_job_unit }}.timer"
        content: "{{ lookup('ansible.builtin.template', 'broker-trio-backup@.timer.j2') }}"
        validate: systemd-analyze calendar {{ broker_backup_schedule | quote }}
    apply:
      - name: "{{ broker_job }}"
        files: ["{{ broker_job_unit }}.service", "{{ broker_job_unit }}.timer"]
        run:
          - systemctl daemon-reload
          - systemctl enable --quiet broker-trio-{{ broker_job }}.timer
          - systemctl restart broker-trio-{{ broker_job }}.timer
          - systemctl restart --no-block broker-trio-{{ broker_job }}.service # the first backup, and the metrics of the alert
        holds: systemctl is-active --quiet broker-trio-{{ broker_job }}.timer
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  vars: {broker_job: "backup@{{ broker_each.instance }}"}
  when: broker_job in broker_jobs

- name: Schedule the restore drills
  broker_trio.cluster.rmq_files:
    files:
      - path: "{{ broker_job_unit }}.service"
        content: "{{ lookup('ansible.builtin.template', 'broker-trio-restore-drill@.service.j2') }}"
        validate: "{{ verify_unit }} %s"
      - path: "{{ broker_job_unit }}.timer"
        content: "{{ lookup('ansible.builtin.template', 'broker-trio-restore-drill@.timer.j2') }}"
        validate: systemd-analyze calendar {{ broker_restore_drill_schedule | quote }}
    apply:
      - name: "{{ broker_job }}"
        files: ["{{ broker_job_unit }}.service", "{{ broker_job_unit }}.timer"]
        run:
          - systemctl daemon-reload
          - systemctl enable --quiet broker-trio-{{ broker_job }}.timer
          - systemctl restart broker-trio-{{ broker_job }}.timer
        holds: systemctl is-active --quiet broker-trio-{{ broker_job }}.timer
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  vars: {broker_job: "restore-drill@{{ broker_each.instance }}"}
  when: broker_job in broker_jobs

- name: Write the hook's script
  broker_trio.cluster.rmq_files:
    folders: [{path: /etc/broker-trio/jobs}]
    files:
      - path: "{{ broker_job_file }}"
        content: "{{ broker_hook }}\n"
        group: "{{ broker_user }}"
        mode: "0640"
        validate: sh -n %s
  loop: "{{ broker_jobs | select('match', 'hook@') }}"
  loop_control: {loop_var: broker_job}
  no_log: "{{ ops_hide_secrets | default(true) }}" # it may hold a token
  diff: false

- name: Start the hook's service
  broker_trio.cluster.rmq_files:
    files:
      - path: "{{ broker_job_unit }}.service"
        content: "{{ lookup('ansible.builtin.template', 'broker-trio-hook@.service.j2') }}"
        validate: "{{ verify_unit }} %s"
    apply:
      - name: "{{ broker_job }}"
        files: ["{{ broker_job_unit }}.service", "{{ broker_paths.settings }}"]
        hashes: "{{ broker_hashes }}"
        run:
          - systemctl daemon-reload
          - systemctl enable --quiet broker-trio-{{ broker_job }}.service
          - systemctl restart broker-trio-{{ broker_job }}.service
        holds: systemctl is-active --quiet broker-trio-{{ broker_job }}.service
  loop: "{{ my_broker_instances }}"
  loop_control: {loop_var: broker_each, label: "{{ broker_each.replica }}"}
  vars: {broker_job: "hook@{{ broker_each.instance }}"}
  when: broker_job in broker_jobs

- name: Remove the other jobs
  ansible.builtin.import_role: {name: broker_trio.cluster.common, tasks_from: remove_jobs.yml}
  vars:
    jobs_kept: "{{ broker_jobs }}"
    jobs_gone: "{{ host_now.facts.jobs | difference(broker_jobs) }}"
