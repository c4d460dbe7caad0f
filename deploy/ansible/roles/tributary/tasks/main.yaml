- name: Check whether this machine has a node
  ansible.builtin.stat: { path: /etc/tributary/last-good/service.env }
  register: tributary_installation

- name: Look for a cluster and its operator key on the other cores
  ansible.builtin.stat: { path: "/var/lib/tributary/{{ item.1 }}", get_checksum: false }
  delegate_to: "{{ item.0 }}"
  loop: "{{ groups.tributary_cores | reject('==', inventory_hostname) | product(['ca.pem', 'operator.key']) }}"
  when: tributary_is_new
  register: tributary_probes

- name: Check that a core can create a join token
  ansible.builtin.fail: { msg: "No core has the operator key. Run 'tributary ctl key recover' on one, and try again." }
  when: tributary_joins and not tributary_key_holders

- name: Copy the archive and the configuration
  ansible.builtin.copy: { src: "{{ item }}", dest: /var/cache/tributary/, mode: "0600" }
  loop: "{{ [tributary_archive, tributary_config] | select }}"

- name: Install the node
  block:
    - name: Create a join token on a core
      ansible.builtin.command: >-
        /usr/local/bin/tributary ctl {{ tributary_role }} token --data /var/lib/tributary --output json
        --name {{ tributary_name | quote }} --host {{ tributary_host | quote }} {{ tributary_location | map('quote') | join(' ') }}
      delegate_to: "{{ tributary_key_holders | last | default(inventory_hostname) }}"
      when: tributary_joins
      register: tributary_token
      no_log: true

    # The token goes through a file, so that the next task needs no `no_log` and can show its errors.
    - name: Copy the join token
      ansible.builtin.copy: { content: "{{ (tributary_token.stdout | from_json).token }}", dest: /run/tributary-token, mode: "0600" }
      when: tributary_joins
      no_log: true

    - name: Run install.sh
      ansible.builtin.shell:
        chdir: /var/cache/tributary
        cmd: >-
          tar -xzf {{ tributary_archive | basename | quote }} --strip-components=1 --wildcards '*/install.sh' &&
          sh install.sh {{ tributary_role }} --archive {{ tributary_archive | basename | quote }}
          {{ '--config ' ~ tributary_config | basename | quote if tributary_config else '' }}
          {{ '--host ' ~ tributary_host | quote if tributary_role == 'core' else '--listen 0.0.0.0' }}
          {{ ['--init', '--name', tributary_name, '--zone', tributary_zone] | map('quote') | join(' ') if tributary_bootstraps else '--join ' ~ tributary_join | quote }}
          {{ '--token-file /run/tributary-token' if tributary_joins else '' }}
      register: tributary_result
      changed_when: "'Nothing has changed' not in tributary_result.stdout"
  always:
    - name: Remove the join token
      ansible.builtin.file: { path: /run/tributary-token, state: absent }
