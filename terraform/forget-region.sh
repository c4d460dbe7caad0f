#!/bin/sh
# Takes what Tributary's modules have in a lost region out of the Terraform state of the current folder, so that the rest can be
# planned without that region's API. It deletes nothing, and asks no cloud. The resources go into the new folder lost-REGION, in
# which they can be destroyed once the region is back.
set -eu

[ $# = 1 ] || { echo "Usage: forget-region.sh REGION" >&2 && exit 2; }
region=$1 folder=lost-$1
[ ! -e "$folder" ] || { echo "$folder exists, so this has run already. To run it again, move that folder away." >&2 && exit 1; }

# shellcheck disable=SC2016 # the variables are jq's
definitions='
def resources: .resources[] | select(.mode == "managed") | . as $resource | .instances[]
    | $resource + {instances: [.], values: .attributes, module: ($resource.module // "")};
def address: "\(.module | if . == "" then . else . + "." end)\(.type).\(.name)\(.instances[0] | if has("index_key") then "[\(.index_key | tojson)]" else "" end)";
def is_here: . // "" | tostring | ascii_downcase | . == $region or rtrimstr(.[-2:]) == $region;
def lies_here: .values | [.region, .zone, .location, .replication[]?.user_managed[]?.replicas[]?.location] | any(is_here);
def names_region: .values | [.input, .triggers_replace]
    | any(.value? // . | tostring | . == $region or contains("\"first_region\":\"\($region)\""));
def belongs_to($modules): (.module + ".") as $own | any($modules[]; . as $parent | $own | startswith($parent + "."));

# Each of the four public modules is known by its machines. It is lost as a whole if all of them are.
def public_module: .module | sub("\\.module\\.instances(\\[.*\\])?$"; "");
def lost:
    [resources] as $all
    | [$all[] | select((.module | test("\\.module\\.instances(\\[.*\\])?$")) and .name == "this"
        and IN(.type; "aws_instance", "google_compute_instance"))] as $machines
    | [$machines[] | public_module] as $modules
    | ($modules - [$machines[] | select(lies_here | not) | public_module]) as $lost_modules
    | [$all[] | select(belongs_to($modules))] as $ours
    | def is_lost: belongs_to($lost_modules) or lies_here or (.module | contains("[\"\($region)\"]"))
        or (.type == "terraform_data" and names_region) or (.type == "google_compute_firewall" and .instances[0].index_key == $region);
    # The objects in a bucket, and the permissions for a bucket or a secret, name no region.
    [$ours[] | select(is_lost and IN(.type; "google_storage_bucket", "google_secret_manager_secret")) | .values.id] as $holders
    | def is_held: (.type | test("_(iam_member|bucket_object)$")) and IN(.values | .bucket // .secret_id // "" | ltrimstr("b/"); $holders[]);
    [$ours[] | select(is_lost or is_held)];

def unprotected:
    if .type == "aws_instance" then .instances[].attributes.force_destroy = true
    else (.instances[].attributes | select(.deletion_policy == "PREVENT")).deletion_policy = "DELETE" end;
def lost_state: .check_results = null
    | .resources = (lost | group_by([.module, .type, .name]) | map(.[0] + {instances: map(.instances[0])} | del(.values) | unprotected));
def providers: [lost[] | select(.type | startswith("aws_"))] | if . == [] then {} else {provider: {aws: {region: $region}}} end;
'
state=$(terraform state pull)
ask() { printf %s "$state" | jq --raw-output --arg region "$region" "$definitions $1"; }

addresses=$(ask 'lost[] | address')
[ -n "$addresses" ] || { echo "Tributary has nothing in $region in this state." >&2 && exit 1; }
mkdir "$folder"
ask lost_state >"$folder/terraform.tfstate"
ask providers >"$folder/providers.tf.json"
[ ! -e .terraform.lock.hcl ] || cp .terraform.lock.hcl "$folder"
printf '%s\n' "$addresses" | tr '\n' '\0' | xargs -0 terraform state rm || { rm -r "$folder" && exit 1; }
echo "The folder $folder has what was in $region."

others=$(ask '[resources | select(lies_here) | address] - [lost[] | address] | .[]')
[ -z "$others" ] || printf "These lie in %s too, and are not Tributary's. 'terraform state rm' takes them out of the way:\n%s\n" "$region" "$others"
