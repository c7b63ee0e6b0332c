---
# Labels a release so that systemd may start it. The targeted policy then runs it as unconfined_service_t.
- name: Label a runtime_root outside /opt like /opt/broker-trio
  community.general.sefcontext:
    target: "{{ runtime_root.rstrip('/') }}"
    substitute: /opt/broker-trio
    ignore_selinux_state: true
  when: not runtime_root.startswith('/opt/') and not (ansible_check_mode and 'semanage' in host_now.facts.lacks)

- name: Restore the SELinux labels
  broker_trio.cluster.rmq_files:
    apply:
      - name: selinux
        files: ["{{ runtime_root }}/{{ wanted_release }}/.installed"]
        run:
          - restorecon -R {{ runtime_root | quote }} /etc/broker-trio
          - restorecon /var/lib/broker-trio # a new file system has no label
