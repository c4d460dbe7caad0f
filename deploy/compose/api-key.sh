#!/bin/sh
# Imports the API key of .env into the cluster, and revokes the keys that earlier versions of that file had.
set -eu
PATH=$PATH:/shell

use_core() { # host name, data folder
    export TRIBUTARY_ADDRESS="$1:7444" TRIBUTARY_DATA="$2"
    keys=$(tributary ctl key list)
}

import_key() { # name, key, options
    name=$1 key=$2
    shift 2
    echo "$keys" | grep -q "^$name " || echo "$key" | tributary ctl key create "$name" --from-file - "$@" >/dev/null
}

# The cluster accepts 256 characters, of which the suffix of the second key takes seven.
if [ -n "$API_KEY" ] && ! echo "$API_KEY" | grep -qx '[!-~]\{16,249\}'; then
    echo "Correct TRIBUTARY_COMPOSE_API_KEY in .env: it needs 16 to 249 visible ASCII characters. No key was changed." >&2
    exit 1
fi

# Only one of the two cores runs, depending on the profile.
until use_core core /var/lib/single-core/data 2>/dev/null || use_core core-1 /var/lib/tributary/data 2>/dev/null; do
    echo "Waiting for a core."
    sleep 1
done

# The cluster cannot show a key, so its name tells whether it is the current one.
current=dotenv-$(echo "$API_KEY" | sha256sum | cut -c1-8)
if [ -n "$API_KEY" ]; then
    import_key "$current" "$API_KEY" --tenant default --scope write,read
    import_key "$current-system" "$API_KEY-system" --tenant system --scope read
fi
# This comes last, so that the clients keep a key that works if the new one is refused.
for name in $(echo "$keys" | grep -o '^dotenv-[^ ]*' | grep -v "^$current"); do
    tributary ctl key revoke "$name"
done

# `docker compose up --wait` would fail if this container ended. It waits for the health check, which reads this file.
touch /dev/shm/done
trap "exit 0" TERM
sleep 2147483647 &
wait
