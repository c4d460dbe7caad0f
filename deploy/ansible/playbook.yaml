# Installs or upgrades one machine at a time, the cores first, and stops at the first machine that fails.
- name: Install the cores
  hosts: tributary_cores
  serial: 1
  become: true
  gather_facts: false
  roles: [tributary]

- name: Install the edges
  hosts: tributary_edges
  serial: 1
  become: true
  gather_facts: false
  roles: [tributary]
