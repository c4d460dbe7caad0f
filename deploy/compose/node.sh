#!/bin/sh
# Starts a node with tributary.yaml and the settings of .env, since a configuration file cannot take them from variables.
set -eu
PATH=$PATH:/shell
# The root file system is read-only.
config=/dev/shm/tributary.yaml

sed "s/^listen:/&\n  require_api_keys: $REQUIRE_API_KEYS/" /etc/tributary.yaml >$config

if [ -n "${REMOTE_WRITE_URL:-}" ] && ! grep -q '^remote_write:' $config; then
    cat >>$config <<EOF

remote_write:
  store:
    url: "$REMOTE_WRITE_URL"
    match: ['{__name__=~".+"}']
EOF
    [ -z "$REMOTE_WRITE_RESEND" ] || echo "    resend: $REMOTE_WRITE_RESEND" >>$config
    # shellcheck disable=SC2016 # The node replaces this placeholder.
    [ -z "$REMOTE_WRITE_AUTHORIZATION" ] || echo '    headers: { Authorization: "${env:REMOTE_WRITE_AUTHORIZATION}" }' >>$config
fi

exec tributary "$@" --config $config
