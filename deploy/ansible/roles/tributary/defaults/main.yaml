# The release archive, on the machine that runs Ansible. It is required.
tributary_archive: "{{ undef('Set tributary_archive to the path of the release archive.') }}"
# The node's configuration file, on the machine that runs Ansible. Without one, the node keeps its own.
tributary_config: ""
# The name of a new node. It takes the place of a disconnected node of the same name.
tributary_name: "{{ inventory_hostname | lower | replace('.', '-') }}"
