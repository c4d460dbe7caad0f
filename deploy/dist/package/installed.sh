#!/bin/sh
if [ ! -e /opt/tributary/good ]; then
    echo "No node is set up on this machine. 'tributary-install --help' shows how to bootstrap or join a cluster."
elif ! cmp -s /usr/lib/tributary/tributary.tar.gz /opt/tributary/good/tributary.tar.gz; then
    echo "The node keeps its release until you run 'sudo tributary-install'. Upgrade the cores before the edges."
fi
