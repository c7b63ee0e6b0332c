---
# Removes the hooks and backup schedules in jobs_gone, each as KIND@INSTANCE. Backups stay.
- name: Stop the jobs
  ansible.builtin.systemd_service:
    name: "broker-trio-{{ job_unit }}"
    state: stopped
    enabled: false
  loop: "{{ jobs_gone | select('match', '(backup|restore-drill)@') | product(['.timer']) | map('join') + jobs_gone | product(['.service']) | map('join') }}"
  loop_control: {loop_var: job_unit}
  register: common_jobs_stopped
  changed_when: false # the next task reports the removal
  # A schedule that systemd refused has left a service without its timer.
  failed_when: common_jobs_stopped is failed and missing_unit_text not in common_jobs_stopped.msg

- name: Remove the jobs' files
  broker_trio.cluster.rmq_gone:
    paths:
      - /etc/broker-trio/jobs/{{ job_each }}
      - /etc/broker-trio/.applied/{{ job_each }}
      - /etc/systemd/system/broker-trio-{{ job_each }}.service
      - /etc/systemd/system/broker-trio-{{ job_each }}.timer
      - /var/lib/prometheus/node-exporter/broker-trio-{{ job_each }}.prom
  loop: "{{ jobs_gone }}"
  loop_control: {loop_var: job_each}

- name: Remove the bucket's secrets with the last job that needs them
  broker_trio.cluster.rmq_gone:
    paths: [/etc/broker-trio/backup/bucket.toml]
  when:
    - jobs_gone | select('match', 'ship@') | list | length > 0
    - jobs_kept | default(host_read.facts.jobs | difference(jobs_gone)) | select('match', 'ship@') | list | length == 0
