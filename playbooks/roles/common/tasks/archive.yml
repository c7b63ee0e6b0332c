---
# Installs a program of Prometheus's makers from its release archive, with the names and paths of Debian's package.
# `archive` has its name, version, unit, commands (by their name on the path), directories and default arguments.
- name: Protect an installation that the playbooks did not make
  broker_trio.cluster.rmq_foreign:
    package: ""
    paths: "{{ [archive_unit] + archive.commands | map('regex_replace', '^', '/usr/bin/') | list }}"
    replace: "{{ monitoring_replace_files | default(false) | bool }}"
  vars: &archive
    archive_name: "{{ archive.name }}-{{ archive.version }}.linux-{{ my_system.archive_cpu }}"
    archive_url: "{{ base_archives_url | default('https://github.com/prometheus') }}/{{ archive.name }}/releases/download/v{{ archive.version }}"
    archive_cache: "{{ lookup('ansible.builtin.env', 'XDG_CACHE_HOME') or '~/.cache' | expanduser }}/broker-trio/archives"
    archive_directory: /opt/broker-trio-monitoring/{{ archive_name }}
    archive_unit: /etc/systemd/system/{{ archive.unit }}.service

- name: Install from the release archive
  vars: *archive
  block:
    - name: Check for the unpacked archive
      ansible.builtin.stat:
        path: "{{ archive_directory }}/.installed"
        get_checksum: false
      register: common_archive_there

    - name: Download and unpack the archive
      when: not common_archive_there.stat.exists and not ansible_check_mode
      block:
        - name: Download the archive to the controller # hosts need no internet access
          delegate_to: localhost
          become: false
          throttle: 1 # the next host finds the file
          vars:
            ansible_become: false # the inventory's variables would override the keyword and the default
            ansible_python_interpreter: "{{ ansible_playbook_python }}"
          block:
            - name: Create the cache of archives
              ansible.builtin.file:
                path: "{{ archive_cache }}"
                state: directory
                mode: "0755"
              changed_when: false

            - name: Download the archive and verify its checksum
              ansible.builtin.get_url:
                url: "{{ archive_url }}/{{ archive_name }}.tar.gz"
                dest: "{{ archive_cache }}/{{ archive_name }}.tar.gz"
                checksum: "sha256:{{ archive_pins[archive_name ~ '.tar.gz'] | default(archive_url ~ '/sha256sums.txt') }}"
                mode: "0644"
                timeout: 60
              vars:
                archive_pins: "{{ base_archive_checksums | default({}) | broker_trio.cluster.option_value('base_archive_checksums') }}"
              changed_when: false

        - name: Create the directory of archives
          broker_trio.cluster.rmq_files:
            folders: [{path: "{{ archive_directory | dirname }}"}]

        - name: Unpack the archive
          ansible.builtin.unarchive:
            src: "{{ archive_cache }}/{{ archive_name }}.tar.gz"
            dest: "{{ archive_directory | dirname }}"
            owner: root
            group: root
            mode: u=rwX,go=rX

        - name: Mark the archive as unpacked
          broker_trio.cluster.rmq_files:
            files:
              - path: "{{ archive_directory }}/.installed"
                content: "{{ archive_url }}\n"
                validate: sync --file-system %s

    - name: Link the commands into the path # sudo's path on RHEL lacks /usr/local/bin
      ansible.builtin.file:
        path: /usr/bin/{{ archive_command }}
        src: "{{ archive_directory }}/{{ archive.commands[archive_command] }}"
        state: link
        force: true
        follow: false
      loop: "{{ archive.commands | list }}"
      loop_control: {loop_var: archive_command}

    - name: Create user, directories and unit
      broker_trio.cluster.rmq_files:
        user: {name: prometheus, home: /var/lib/prometheus}
        folders:
          - {path: /etc/default}
          - {path: /var/lib/prometheus, owner: prometheus, group: prometheus}
          - {path: "/var/lib/prometheus/{{ archive.data }}", owner: prometheus, group: prometheus}
        files:
          - path: "{{ archive_unit }}"
            content: |
              # Written by broker-trio's playbooks. Changes of your own: systemctl edit {{ archive.unit }}
              [Unit]
              Description={{ archive.name }} {{ archive.version }}

              [Service]
              User=prometheus
              EnvironmentFile=-/etc/default/{{ archive.unit }}
              ExecStart={{ archive_directory }}/{{ archive.name }} {{ archive_defaults | join(' ') }} $ARGS
              ExecReload=/bin/sh -c 'kill -HUP $MAINPID'
              Restart=on-failure
              LimitNOFILE=65536
              NoNewPrivileges=yes
              ProtectSystem=full

              [Install]
              WantedBy=multi-user.target
            validate: "{{ verify_unit }} %s"
        apply:
          - name: "{{ archive.unit }}-archive"
            files: ["{{ archive_unit }}"]
            run: [systemctl daemon-reload, "systemctl try-restart {{ archive.unit }}.service"]
      vars:
        # Debian compiles these defaults in. A flag may not be given twice, so the inventory's replace them.
        archive_given: "{{ archive.words | map('regex_replace', '[= ].*', '') | list }}"
        archive_defaults: "{{ archive.defaults | dictsort | rejectattr('0', 'in', archive_given) | map('join', '=') | list }}"
