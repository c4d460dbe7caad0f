# shellcheck shell=sh
# Prepares this shell for `tributary ctl`, and writes the cluster's CA certificate to ./ca.pem. Source it in a Terraform folder
# that has the outputs operator_secret_id and admin_addresses. It fails until a core answers.

tributary_read_secret() {
    case $1 in
        arn:*) aws secretsmanager get-secret-value --region "$(echo "$1" | cut -d : -f 4)" --secret-id "$1" --query SecretString --output text ;;
        *) gcloud secrets versions access "$1/versions/latest" ;;
    esac
}

# printf and export are built into the shell, so the key is in no program's arguments.
tributary_connect() {
    set -- "$(tributary_read_secret "$(terraform output -raw operator_secret_id)")"
    [ -n "$1" ] || { echo "The first core has not published the operator key yet." >&2 && return 1; }
    printf %s "$1" | jq -er .ca >ca.pem && TRIBUTARY_API_KEY=$(printf %s "$1" | jq -er .key) || return
    export TRIBUTARY_API_KEY TRIBUTARY_CA_FILE="$PWD/ca.pem" TRIBUTARY_ADDRESS
    for TRIBUTARY_ADDRESS in $(terraform output -json admin_addresses | jq -r '.[]'); do
        tributary ctl ca show >/dev/null && return
    done
    return 1
}

tributary_connect
