#!/bin/sh
# An upgrade runs this script too. In a removal, dpkg passes `remove`, and rpm passes 0.
if [ -e /opt/tributary/good ] && { [ "$1" = remove ] || [ "$1" = 0 ]; }; then
    echo "The node and its data stay. 'sudo /opt/tributary/current/install.sh uninstall' removes the service."
fi
