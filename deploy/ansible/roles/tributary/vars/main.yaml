tributary_role: "{{ 'core' if 'tributary_cores' in group_names else 'edge' }}"
tributary_location: "{{ ['--zone', tributary_zone] if tributary_role == 'core' else ['--region', tributary_region] }}"
tributary_join: "{{ groups.tributary_cores | map('extract', hostvars, 'tributary_host') | map('regex_replace', '$', ':7444') | join(',') }}"
tributary_is_new: "{{ not tributary_installation.stat.exists }}"
tributary_cluster_files: "{{ tributary_probes.results | selectattr('stat', 'defined') | selectattr('stat.exists') }}"
# Only the newest of these keys is valid, because `ctl key recover` replaces the key.
tributary_key_holders: "{{ tributary_cluster_files | selectattr('item.1', '==', 'operator.key') | sort(attribute='stat.mtime') | map(attribute='item.0') }}"
# A machine that replaces the first core joins the others, and does not bootstrap a second cluster.
tributary_bootstraps: "{{ tributary_is_new and not tributary_cluster_files and inventory_hostname == groups.tributary_cores[0] }}"
tributary_joins: "{{ tributary_is_new and tributary_cluster_files | length > 0 }}"
