#!/bin/sh
# Installs, upgrades and uninstalls a core or an edge of Tributary as a service of systemd.
#
#   /opt/tributary/releases/HASH     a release, with its archive
#   /opt/tributary/current           the release that the service runs
#   /opt/tributary/good              the last release that was healthy. It differs from `current` only during an upgrade
#   /etc/tributary                   config.yaml, which the operator edits, and service.env with the node's arguments
#   /etc/tributary/proxy.env         HTTPS_PROXY and NO_PROXY, if the node has joined through a proxy. Only root can read it
#   /etc/tributary/running           the checked copies of both that the service reads; last-good has the last healthy ones
#   /etc/tributary/rolled-back.yaml  the last configuration with which the node did not start. A restart does not try it again
#   /var/lib/tributary               the node's data folder
#   /usr/lib/tributary               the archive of the Debian or RPM package, and this script. The service uses neither
set -eu
umask 022
PATH=$PATH:/usr/sbin:/sbin

usage() {
    cat <<'END'
Usage: install.sh core --init --host HOST [--zone ZONE]      bootstrap a cluster
       install.sh core --restore URL [--until TIME] [--accept-loss] [--take-over] --host HOST [--zone ZONE] --config FILE
                                                             restore one from its backup
       install.sh core|edge --join HOST:PORT,... --token-file FILE|-
                                                             join one: 'tributary ctl core token' and 'edge token' print this
       install.sh                                            upgrade, or apply a changed /etc/tributary/config.yaml
       install.sh uninstall [--with-data]

The Debian and RPM packages have this script as the command tributary-install, which installs the package's release.

  --archive FILE   the release. The default is the archive from which this script was unpacked. Run from /opt/tributary,
                   the script gives an edge the release of its cores, and leaves a core its own
  --sha256 HASH    the SHA-256 that the archive must have. Without --archive, it is fetched from the cores in --join
  --config FILE    the configuration, instead of the present one
  --host HOST      a name or address under which others reach this core. It can be repeated
  --listen IP      the address of all ports. The default is loopback, or 0.0.0.0 with --host
  --name NAME      the name of a new node, instead of that of the machine
  --region REGION  the region of a new edge whose token has the region '*'
  --local-copy DAYS  let an edge keep its own data, for example for 3d. It then has a web UI, and can alert while it is cut off
  --alertmanager URL the Alertmanager at the site that gets these alerts
  --now            restart a core without waiting for the upgrade lock, or checking the files that the configuration names

An edge gets its scope from its token, as in 'tributary ctl edge token --tenant shop --region plant'.
A new node that reaches the cores through the proxy in HTTPS_PROXY keeps that and NO_PROXY in /etc/tributary/proxy.env.
END
}

opt=/opt/tributary etc=/etc/tributary data=/var/lib/tributary units=/etc/systemd/system first_start=/run/tributary-first-start
default_config="# The fields that differ from their defaults: 'tributary dev --print-config' lists all. Run $opt/current/install.sh to apply them."
# In seconds: how long a node may take to become healthy, and how long it must stay so after an upgrade.
start_timeout=300 steady_time=10
# How long the first data of a new edge may take. It leaves with the first window.
delivery_timeout=120
max_clock_offset=30

say() { printf '%s\n' "$*" || true; } # An upgrade must go on without its terminal.
die() { printf 'install.sh: %s\n' "$*" >&2; exit 1; }
have() { command -v "$1" >/dev/null 2>&1; }
hash_of() { sha256sum <"$1" | cut -c1-64; }

main() {
    if [ "${1:-}" = --hook ]; then
        run_hook "$2"
        return
    fi
    read_arguments "$@"
    if [ "$(id -u)" != 0 ]; then
        have sudo || die "only root can install a service: run this as root"
        [ -z "${HTTPS_PROXY:-${https_proxy:-}}" ] || exec sudo --preserve-env=HTTPS_PROXY,https_proxy,NO_PROXY,no_proxy sh "$0" "$@"
        exec sudo sh "$0" "$@"
    fi
    check_machine
    read_proxy
    case $founding in --restore*) [ ! -e $etc/last-good/service.env ] || die "a node is installed here. --restore needs a new machine, or 'install.sh uninstall --with-data' first" ;; esac
    exec 9>/run/tributary-install.lock
    flock -n 9 || { say "Waiting for another run of install.sh." && flock 9; }
    work=$(mktemp -d)
    trap 'rm -rf "$work" "$first_start"' EXIT
    trap 'exit 1' INT TERM HUP
    case $action in
        uninstall) uninstall ;;
        follow) follow ;;
        *)
            prepare
            if [ -e $etc/last-good/service.env ]; then upgrade; else install_first; fi
            ;;
    esac
}

read_arguments() {
    action='' archive='' sha256='' config='' hosts='' listen='' join='' token_file='' new_node='' machine=''
    founding='' restore_flags='' is_urgent='' is_automatic='' with_data='' local_copy='' alertmanager=''
    while [ $# -gt 0 ]; do
        case $1 in
            core | edge | uninstall) action=$1 ;;
            --init) founding=--init ;;
            --accept-loss | --take-over) restore_flags="$restore_flags $1" ;;
            --now) is_urgent=1 ;;
            --with-data) with_data=1 ;;
            --automatic) is_automatic=1 ;; # The timer of a machine of Terraform runs this script.
            -h | --help) usage && exit 0 ;;
            follow | --archive | --sha256 | --config | --token-file | --host | --listen | --join | --name | --zone | --region | --restore | --until | --local-copy | --alertmanager)
                [ $# -gt 1 ] || die "$1 needs a value"
                read_value "$1" "$2"
                shift
                ;;
            *) usage >&2 && die "unknown argument '$1'" ;;
        esac
        shift
    done
}

read_value() {
    case $1 in
        follow) action=follow machine=$2 ;;
        --archive) archive=$2 ;;
        --sha256) sha256=$2 ;;
        --config) config=$2 ;;
        --token-file) token_file=$2 ;;
        --restore | --until | --alertmanager)
            case $2 in '' | *[!]A-Za-z0-9.,:_/?\&=%+[-]*) die "$1 takes letters, digits and . , : _ - / ? & = % + [ ], and not '$2'" ;; esac
            case $1 in
                --restore) founding="$1 $2" ;;
                --until) restore_flags="$restore_flags $1 $2" ;;
                *) alertmanager=$2 ;;
            esac
            ;;
        *) # These values go into the service's command line.
            case $2 in '' | *[!]A-Za-z0-9.,:_[-]*) die "$1 takes letters, digits and . , : _ - [ ], and not '$2'" ;; esac
            case $1 in
                --host) hosts="$hosts --host $2" ;;
                --listen) listen=$2 ;;
                --join) join=$2 ;;
                --local-copy) local_copy=$2 ;;
                *) new_node="$new_node $1 $2" ;;
            esac
            ;;
    esac
}

check_machine() {
    platform=$(uname -sm)
    case $platform in
        'Linux x86_64' | 'Linux aarch64') ;;
        *) die "the releases are for Linux on x86_64 and aarch64, and this machine is $platform" ;;
    esac
    glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || die "the release needs glibc, which this system does not have: use the container image"
    printf '2.28\n%s\n' "${glibc#glibc }" | sort -V -C ||
        die "the release needs glibc 2.28 or newer, and this system has ${glibc#glibc }: upgrade it, or use the container image"
    [ -d /run/systemd/system ] || die "this machine does not run systemd: start bin/tributary from the archive yourself, or use the container image"
}

# Sets the variables for curl, wget and the program, in both cases. An installed node has the proxy of its service.
read_proxy() {
    # shellcheck source=/dev/null
    [ ! -e $etc/proxy.env ] || [ ! -e $etc/last-good/service.env ] || . $etc/proxy.env
    https_proxy=${HTTPS_PROXY:-${https_proxy:-}} no_proxy=${NO_PROXY:-${no_proxy:-}} has_proxy_failed=''
    case $https_proxy$no_proxy in *\'*) die "HTTPS_PROXY and NO_PROXY must have no quote: write it as %27" ;; esac
    [ -z "$https_proxy" ] || export https_proxy no_proxy HTTPS_PROXY="$https_proxy" NO_PROXY="$no_proxy"
}

# Gives the service of a new node the proxy, unless the cores were reached without it.
save_proxy() {
    rm -f $etc/proxy.env
    [ -n "$https_proxy" ] && [ -n "$TRIBUTARY_JOIN$join" ] && [ -z "$has_proxy_failed" ] || return 0
    mkdir -p $etc
    (umask 077 && printf "%s='%s'\n" HTTPS_PROXY "$https_proxy" NO_PROXY "$no_proxy" >$etc/proxy.env)
}

# Puts the wanted service.env and config.yaml into the work folder, and finds the archive.
prepare() {
    TRIBUTARY_ROLE='' TRIBUTARY_LISTEN='' TRIBUTARY_HOSTS='' TRIBUTARY_JOIN=''
    # shellcheck source=/dev/null
    [ ! -e $etc/service.env ] || . $etc/service.env
    role=${action:-$TRIBUTARY_ROLE}
    [ -n "$role" ] || { usage >&2 && die "no node is installed here: say whether this machine is a core or an edge"; }
    [ "$role" = "${TRIBUTARY_ROLE:-$role}" ] || die "the node of this machine has the role $TRIBUTARY_ROLE: run 'install.sh uninstall --with-data' first"
    [ -z "$hosts" ] || TRIBUTARY_HOSTS=${hosts# } TRIBUTARY_LISTEN=${TRIBUTARY_LISTEN:---listen 0.0.0.0}
    [ -z "$listen" ] || TRIBUTARY_LISTEN="--listen $listen"
    [ -z "$join" ] || [ "$role" = core ] || TRIBUTARY_JOIN="--join $join"
    printf '%s\n' "TRIBUTARY_ROLE=$role" "TRIBUTARY_LISTEN=\"$TRIBUTARY_LISTEN\"" "TRIBUTARY_HOSTS=\"$TRIBUTARY_HOSTS\"" \
        "TRIBUTARY_JOIN=\"$TRIBUTARY_JOIN\"" >"$work/service.env"

    if [ -n "$config" ] || [ -e $etc/config.yaml ]; then
        cat "${config:-$etc/config.yaml}" >"$work/config.yaml" || die "cannot read the configuration"
    else
        say "$default_config" >"$work/config.yaml"
    fi
    [ -z "$local_copy$alertmanager" ] || add_local_copy
    case $token_file in
        '') ;;
        -) cat >"$work/token" ;;
        *) cat "$token_file" >"$work/token" || die "cannot read the token" ;;
    esac

    [ -z "$join" ] || [ -e $etc/last-good/service.env ] || check_cores
    find_archive
    name_release "$sha256" "$work/config.yaml"
}

# Sets `release` to the name by which the cluster knows the archive with the hash $1 and the configuration $2. Terraform computes
# the same one.
name_release() {
    release=$(say "$1" | cut -c1-16)
    if [ -s "$2" ] && [ "$(cat "$2")" != "$default_config" ]; then
        release=$release+$(hash_of "$2" | cut -c1-8)
    fi
}

# Adds the section local_copy to the wanted configuration, unless an earlier run has.
add_local_copy() {
    [ "$role" = edge ] || die "only an edge keeps a local copy"
    [ -n "$local_copy" ] || die "--alertmanager needs --local-copy"
    [ -z "$alertmanager" ] || alertmanager="{ url: \"$alertmanager\" }"
    section="local_copy: { retention: $local_copy, alertmanagers: [$alertmanager] }"
    ! grep -qxF "$section" "$work/config.yaml" || return 0
    ! grep -q '^local_copy:' "$work/config.yaml" || die "the configuration already has the section local_copy: change it there"
    printf '\n%s\n' "$section" >>"$work/config.yaml"
}

# Fetches a URL of a core into a file, and the headers into $work/headers. The core's certificate cannot be verified yet, so the
# caller must check a hash.
fetch() {
    if [ -n "$https_proxy" ]; then
        has_proxy_failed=''
        : >"$work/headers"
        fetch_once "$@" && return
        # An error with a date is the core's.
        ! grep -qi '^ *date: ' "$work/headers" || return 1
        has_proxy_failed=1
    fi
    (export no_proxy='*' NO_PROXY='*' && unset https_proxy HTTPS_PROXY && fetch_once "$@")
}

fetch_once() {
    if have curl; then
        curl --http1.1 --globoff --insecure --silent --show-error --fail --connect-timeout 10 --speed-time 60 \
            --suppress-connect-headers --dump-header "$work/headers" --output "$2" "$1"
    else
        wget --no-check-certificate --quiet --tries 1 --timeout 60 --server-response --output-document "$2" "$1" 2>"$work/headers"
    fi
}

archive_urls() { say "$1" | tr , '\n' | sed '/./s|.*|https://&/tributary.tar.gz|'; }

# Checks that a core can be reached over TCP, and that its clock agrees with this machine's.
check_cores() {
    have curl || have wget || return 0
    for core in $(say "$join" | tr , ' '); do
        : >"$work/headers"
        fetch "https://$core/install.sh" /dev/null 2>/dev/null || true
        their_time=$(sed -n 's/^ *[Dd]ate: //p' "$work/headers" | tr -d '\r')
        [ -n "$their_time" ] || continue
        offset=$(($(date +%s) - $(date -d "$their_time" +%s)))
        [ "${offset#-}" -le $max_clock_offset ] ||
            die "the clocks of this machine and of the core $core differ by ${offset#-} s, so spans would count at the wrong time." \
                "Correct the wrong one, as with 'timedatectl set-ntp true', and run this again"
        return 0
    done
    die "no core answers at $join: allow TCP from this machine to one of these ports, or name a proxy that allows it in HTTPS_PROXY, and run this again"
}

# Sets `archive` to a file whose hash is `sha256`.
find_archive() {
    here=$(dirname "$(readlink -f "$0")")
    if [ -n "$archive" ]; then
        [ -r "$archive" ] || die "cannot read the archive $archive"
    elif [ -n "$sha256" ]; then
        [ -n "$join" ] || die "--sha256 needs --archive, or --join with the cores that serve the archive"
        # shellcheck disable=SC2046 # one URL for each core
        download $(archive_urls "$join")
    elif [ "$here" = /usr/lib/tributary ]; then
        # The package manager may replace its file while this run waits for the upgrade lock.
        archive=$work/tributary.tar.gz
        cp "$here/tributary.tar.gz" "$archive"
    elif [ "${here#"$opt"/}" = "$here" ]; then
        archive=$here.tar.gz
        [ -r "$archive" ] || die "there is no $archive: name the archive with --archive"
    elif [ "$role" = edge ] && served=$(ask find-archive); then
        sha256=${served% *}
        # shellcheck disable=SC2046 # The edge may reach the cores only under the addresses with which it has joined.
        download "${served#* }" $(archive_urls "${TRIBUTARY_JOIN#--join }")
    else
        [ "$role" = core ] || say "No core offers a release, so this edge keeps its own."
        archive=$opt/good/tributary.tar.gz
    fi
    found=$(hash_of "$archive")
    [ "$found" = "${sha256:-$found}" ] || die "the archive has the SHA-256 $found, and not $sha256: it is damaged or was changed"
    sha256=$found
    check_architecture
}

# The only folder of an archive is named tributary-VERSION-ARCHITECTURE.
check_architecture() {
    packed=$(tar -tzf "$archive" 2>/dev/null | head -n 1 | cut -d / -f 1)
    case ${packed##*-} in
        "${platform#* }") ;;
        x86_64 | aarch64)
            die "the archive is for ${packed##*-}, and this machine is $platform. Copy ${packed%-*}-${platform#* }.tar.gz to this machine," \
                "and run its install.sh without --sha256. A core serves only the archive of its own architecture"
            ;;
    esac
}

download() {
    archive=$opt/releases/$(say "$sha256" | cut -c1-16)/tributary.tar.gz
    [ ! -e "$archive" ] || return 0
    archive=$work/tributary.tar.gz
    for url; do
        say "Fetching $url"
        fetch "$url" "$archive" || continue
        [ "$(hash_of "$archive")" != "$sha256" ] || return 0
        say "That archive has another SHA-256 than $sha256, and is refused."
    done
    die "no core serves the right archive. If the cores were upgraded meanwhile, make a new token; otherwise the archive was changed on its way"
}

# Unpacks the archive, and sets `new` to its folder.
unpack() {
    new=$opt/releases/$(say "$sha256" | cut -c1-16)
    [ ! -d "$new" ] || return 0
    rm -rf "$new.partial" && mkdir -p "$new.partial" &&
        tar -xzf "$archive" -C "$new.partial" --strip-components=1 --no-same-owner &&
        install -m 644 "$archive" "$new.partial/tributary.tar.gz" && sync -f "$new.partial" && mv "$new.partial" "$new"
}

# Fails with the reason in `problem` unless the new program runs here, and accepts the configuration.
check_release() {
    problem="the archive cannot be unpacked into $opt"
    unpack && check_config
}

# Fails with the reason in `problem` unless the program in the folder `new` accepts the configuration in the work folder.
check_config() {
    # shellcheck disable=SC2086 # lists of arguments
    problem=$(cd "$work" && "$new/bin/tributary" "$role" --config config.yaml $TRIBUTARY_LISTEN $TRIBUTARY_HOSTS --print-config 2>&1 >/dev/null) &&
        return
    problem=${problem#tributary: }
    problem=${problem:-the program crashes at its start}
    return 1
}

# Leaves out a path that has a variable in it.
files_named_in() {
    sed -E 's/(^| )#.*//' "$1" | grep -oE "file: *[\"']?/[^\"',}]+" | grep -o '/.*[^[:space:]]' | grep -vF '$' || true
}

# The check above runs as root, and opens none of the files that the configuration names. Those of the last good configuration
# are known to work, and systemd creates those in /run/credentials when it starts the service.
check_new_files() {
    have runuser || return 0
    files_named_in $etc/last-good/config.yaml >"$work/known-files"
    files_named_in "$work/config.yaml" | grep -vxFf "$work/known-files" | grep -v ^/run/credentials/ | while read -r file; do
        [ -e "$file" ] || die "the configuration names the file $file, which does not exist"
        runuser -u tributary -- test -r "$file" ||
            die "the user tributary cannot read $file. Give it the group tributary and the mode 640, let that user enter its folder, and run this again"
    done
}

link() { ln -sfn "$1" "$2.new" && mv -T "$2.new" "$2"; }

# Stops the service, and starts it with the release in the folder $1 and the two files in the folder $2.
activate() {
    systemctl stop tributary.service 2>/dev/null || true
    link "$1" $opt/current
    install -D -m 644 -t $etc/running "$2/config.yaml" "$2/service.env"
    install -m 644 "$1/systemd/tributary.service" $units/
    systemctl daemon-reload
    systemctl reset-failed tributary.service 2>/dev/null || true
    started=$(date +%s)
    systemctl --quiet enable tributary.service
    systemctl start --no-block tributary.service
}

# shellcheck disable=SC2086 # lists of arguments
health() { $opt/current/bin/tributary health --config $etc/running/config.yaml $TRIBUTARY_LISTEN "$@" 2>&1; }

# Prints how an edge can reach the cores, and what to ask of the network team.
# shellcheck disable=SC2086 # lists of arguments
check_network() {
    [ "$role" = edge ] || return 0
    set -- $TRIBUTARY_JOIN
    [ ! -e "$work/token" ] || set -- "$@" --token-file "$work/token"
    $opt/current/bin/tributary edge --check --data $data --config $etc/running/config.yaml "$@" || true
}

# Asks the cluster, through the release that is known to work.
# shellcheck disable=SC2086 # lists of arguments
ask() { $opt/good/bin/tributary installer --data $data --config $etc/last-good/config.yaml $TRIBUTARY_LISTEN $TRIBUTARY_JOIN ${join:+--join "$join"} "$@"; }

report() { ask "$@" ${is_automatic:+--automatic}; }

has_ended() { systemctl show -p SubState -p NRestarts tributary.service | grep -Eq '^(SubState=(auto-restart|failed)|NRestarts=[1-9])'; }

# Waits up to $1 seconds until `health`, with the further arguments, has succeeded for $2 seconds. Fails with the reason in `problem`.
await_health() {
    deadline=$(($(date +%s) + $1)) steady=$2 healthy_since=''
    shift 2
    while ! has_ended; do
        now=$(date +%s)
        if systemctl --quiet is-active tributary.service && problem=$(health "$@"); then
            [ $((now - ${healthy_since:=$now})) -lt "$steady" ] || return 0
        elif [ "$now" -ge $deadline ]; then
            problem=$(health "$@" | sed 's/^tributary: //')
            return 1
        else
            healthy_since=''
        fi
        sleep 0.5
    done
    problem=$(service_log | sed -n 's/^tributary: //p' | tail -n 1)
    problem="the node ends after its start${problem:+: $problem}"
    return 1
}

service_log() { journalctl --sync 2>/dev/null; journalctl --unit tributary.service --since "@$started" --output cat --no-pager; }

# Shows the log for as long as a core is restoring its cluster, which can take hours.
await_restore() {
    shown=0
    until has_ended || { is_enrolled && [ ! -e $data/RESTORE_SOURCE ]; }; do
        sleep 2
        service_log >"$work/log"
        tail -n "+$((shown + 1))" "$work/log"
        shown=$(wc -l <"$work/log")
        [ "$(systemctl is-active tributary.service)" != inactive ] || die "the service was stopped. Run this again to go on with the restore"
    done
}

# Makes the running release and its files those to which a later upgrade goes back. The release before it is kept too.
accept() {
    earlier=$(readlink $opt/good || true)
    mkdir -p $etc/last-good /usr/local/bin
    for folder in $etc $etc/last-good; do install -m 644 $etc/running/* "$folder"; done
    rm -f $etc/rolled-back.yaml
    link "$new" $opt/good
    link $opt/good/bin/tributary /usr/local/bin/tributary
    [ ! -e $etc/machine.json ] || install_timer
    sync -f $etc $opt
    [ "$earlier" != "$new" ] || return 0
    for folder in "$opt"/releases/*; do
        [ "$folder" = "$new" ] || [ "$folder" = "$earlier" ] || rm -r "$folder"
    done
}

install_first() {
    check_release || die "$problem"
    is_enrolled() { "$new/bin/tributary" installer --data $data name >/dev/null 2>&1; }
    if is_enrolled; then
        case $founding in --restore*) arguments=$founding$restore_flags ;; *) arguments='' ;; esac
    elif [ -n "$founding" ] && [ "$role" = core ]; then
        arguments="$founding$restore_flags$new_node"
    elif [ -n "$join" ] && [ -s "$work/token" ]; then
        arguments="--token-file $first_start/token$new_node"
        [ "$role" = edge ] || arguments="--join $join $arguments"
    else
        die "a new node needs --join and --token-file, as 'tributary ctl $role token' prints them. The first core of a cluster needs --init"
    fi
    id tributary >/dev/null 2>&1 || useradd --system --user-group --home-dir $data --no-create-home --shell /usr/sbin/nologin tributary
    # The folder is gone after this run. So the token is not kept, and a core that loses its disk does not bootstrap a second cluster.
    install -d -m 750 -g tributary $first_start
    say "TRIBUTARY_FIRST_START=\"$arguments\"" >$first_start/service.env
    [ ! -e "$work/token" ] || install -m 640 -g tributary "$work/token" $first_start/
    save_proxy

    say "Starting the $role."
    activate "$new" "$work"
    if [ "${founding%% *}" = --restore ] || [ -e $data/RESTORE_SOURCE ]; then await_restore; fi
    if ! await_health $start_timeout 0 && { has_ended || ! is_enrolled; }; then
        service_log | tail -n 15 >&2
        systemctl --quiet disable --now tributary.service
        check_network >&2
        die "$problem"
    fi
    accept
    check_network
    if [ "$role" = edge ]; then
        say "Waiting for the first data of the edge to arrive."
        set -- $delivery_timeout 0 --delivered
    else
        set -- 20 0
    fi
    await_health "$@" --strict --allow-losses || die "$(ask name) is installed, and not healthy yet: $problem"
    health --strict >/dev/null || say "$problem" >&2
    report --wait 10s report "$release" || true
    say "$(ask name) runs release $release. Its configuration is $etc/config.yaml, and 'journalctl -u tributary' shows its log."
    [ "$role" != edge ] || grep -q local_copy $etc/config.yaml ||
        say "For a web UI and alerts while this site is cut off, run: $opt/current/install.sh --local-copy 3d --alertmanager URL"
}

upgrade() {
    if [ "$(hash_of $opt/good/tributary.tar.gz)" = "$sha256" ] && [ "$(readlink $opt/current)" = "$(readlink $opt/good)" ] &&
        has_same_files $etc/last-good && has_same_files $etc/running; then
        install -m 644 "$work/config.yaml" $etc/
        report report "$release" 2>/dev/null || true
        [ -n "$is_automatic" ] || { systemctl start --no-block tributary.service && say "Nothing has changed: $(ask name) has release $release."; }
        return 0
    fi
    [ -n "$is_automatic$is_urgent" ] || check_new_files
    # An edge that its owner upgrades is independent of all other nodes.
    has_lock=''
    [ -n "$is_urgent" ] || [ "$role$is_automatic" = edge ] || acquire_lock
    check_release || give_up "the node was not stopped"

    # A node that has a problem already, such as a link that is down, need not be rid of it afterwards.
    strict=--strict
    health --strict --allow-losses >/dev/null || strict=''
    say "Restarting with release $release."
    trap '' HUP PIPE
    trap 'go_back; die "the upgrade was interrupted, and the earlier release and configuration are back"' INT TERM
    activate "$new" "$work"
    if await_health $start_timeout $steady_time $strict --allow-losses && confirm; then
        accept
        say "$(ask name) runs release $release."
        return 0
    fi
    service_log | tail -n 15 >&2 || true
    reason=$problem outcome="the earlier release and configuration run again"
    go_back
    await_health $start_timeout 0 || outcome="the earlier release and configuration are back, and not healthy either: $problem"
    problem=$reason
    give_up "$outcome"
}

has_same_files() { cmp -s "$work/config.yaml" "$1/config.yaml" && cmp -s "$work/service.env" "$1/service.env"; }

go_back() {
    install -m 644 "$work/config.yaml" $etc/rolled-back.yaml
    activate "$(readlink $opt/good)" $etc/last-good
}

# A node that is down or keeps crashing has nothing to wait for. It only leaves a release alone that is known to fail.
acquire_lock() {
    if runs_steadily; then
        # The timer comes again, and may find another release then.
        patience=${is_automatic:+2m}
        ask --wait "${patience:-30m}" acquire-lock "$release" || die "this node did not get the upgrade lock, and runs as before. --now restarts it without the lock"
    elif ! refusal=$(ask acquire-lock "$release" 2>&1); then
        case $refusal in *"is not tried again"*) die "${refusal#tributary: }" ;; esac
        return 0
    fi
    has_lock=1
}

# Whether the node runs and has never crashed, or runs for 15 seconds within the next 75.
runs_steadily() {
    seconds=0
    for _ in $(seq 75); do
        if systemctl --quiet is-active tributary.service; then seconds=$((seconds + 1)); else seconds=0; fi
        if [ $seconds -ge 15 ] || { [ $seconds -gt 0 ] && ! has_ended; }; then return 0; fi
        sleep 1
    done
    return 1
}

# Gives up the upgrade lock. The cluster accepts the report of a core once its replicas have caught up.
confirm() {
    if [ -n "$has_lock" ]; then
        problem=$(report --wait ${start_timeout}s report "$release" 2>&1 >/dev/null) || { problem=${problem#tributary: } && return 1; }
    else
        report report "$release" 2>/dev/null || true
    fi
}

give_up() {
    [ -z "$has_lock" ] || report --wait 1m report "$release" --failure "$problem" || true
    die "release $release has failed, and $1. The reason: $problem"
}

# The service runs these as root, with the variables of service.env. So `systemctl restart` and `reload` apply an edit of
# config.yaml or say why not, and never change the release.
run_hook() {
    role=$TRIBUTARY_ROLE new=$(readlink $opt/current) join='' is_automatic=''
    [ "$1" != before-start ] || hide_metadata_service
    exec 9>/run/tributary-install.lock
    if ! flock -n 9 || [ "$new" != "$(readlink $opt/good)" ] || [ ! -e $etc/last-good/service.env ]; then
        [ "$1" != reload ] || die "an installation or an upgrade is under way: run this again once it has ended"
        return 0
    fi
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    case $1 in
        before-start) take_edit ;;
        after-start) keep_edit ;;
        reload) reload ;;
    esac
}

is_edited() { [ -e $etc/config.yaml ] && ! cmp -s $etc/config.yaml $etc/running/config.yaml; }

# Copies the edited configuration into the work folder. Fails with the reason in `problem` unless it may be applied.
check_edit() {
    problem="Terraform manages this machine, and undoes the edit: change the input config of its module"
    [ ! -e $etc/machine.json ] || return 1
    cat $etc/config.yaml >"$work/config.yaml" && check_config || return 1
    problem=$(check_new_files 2>&1) || { problem=${problem#install.sh: } && return 1; }
}

take_edit() {
    restarts=$(systemctl show --value -p NRestarts tributary.service)
    # The last attempt had an edit, and has ended before the node was ready.
    if [ "$restarts" != 0 ] && ! cmp -s $etc/running/config.yaml $etc/last-good/config.yaml; then
        install -m 644 $etc/running/config.yaml $etc/rolled-back.yaml
        install -m 644 $etc/last-good/config.yaml $etc/running/
    fi
    is_edited || return 0
    problem="it has failed before, and was rolled back. 'systemctl reload tributary' tries it again"
    if ! cmp -s $etc/config.yaml $etc/rolled-back.yaml && check_edit; then
        install -m 644 "$work/config.yaml" $etc/running/
        say "Starting with the edited $etc/config.yaml."
        return 0
    fi
    problem="$etc/config.yaml is not applied, and the node starts with its earlier configuration. The reason: $problem"
    # The first attempt fails, so that `systemctl restart` does. systemd makes the next one after two seconds.
    [ "$restarts" != 0 ] || die "$problem"
    say "$problem" >&2
}

# The node has started with an edit, so a later upgrade goes back to that.
keep_edit() {
    ! cmp -s $etc/running/config.yaml $etc/last-good/config.yaml || return 0
    cmp -s $etc/running/config.yaml $etc/config.yaml || return 0
    install -m 644 $etc/running/config.yaml $etc/last-good/
    name_release "${new##*/}" $etc/running/config.yaml
    report report "$release" 2>/dev/null || true
}

# The restart would end this script with the service, so a unit of its own carries it out.
reload() {
    is_edited || { say "$etc/config.yaml has not changed." && return 0; }
    check_edit || die "$etc/config.yaml is not applied. The reason: $problem"
    systemd-run --quiet --collect --unit tributary-reload /bin/sh $opt/good/install.sh --archive $opt/good/tributary.tar.gz
    say "The node restarts with the edited $etc/config.yaml. 'journalctl -u tributary-reload' shows the outcome."
}

# The identity of an edge's machine can read the join token, so the node's user must not get it from the metadata service. On
# Google Cloud the same address serves DNS, on port 53. systemd-networkd leaves alone what has the protocol `kernel`.
hide_metadata_service() {
    [ "$role" = edge ] && [ -e $etc/machine.json ] || return 0
    user=$(id -u tributary) metadata=169.254.169.254 table=169
    # A socket that is bound to a device ignores a prohibition. So its packets get a route that ends on this machine.
    for device in /sys/class/net/*; do
        ip route append local $metadata dev "${device##*/}" table $table protocol kernel 2>/dev/null || true
    done
    set -- uidrange "$user-$user" to $metadata ipproto tcp dport 54-65534 protocol kernel
    ip rule show uidrange "$user-$user" | grep -q prohibit ||
        { ip rule add priority 100 "$@" table $table && ip rule add priority 101 "$@" prohibit; } ||
        say "The user tributary can reach the metadata service, and so read the join token. Install iproute2." >&2
}

# Hands a machine of Terraform over to the timer, which also installs its node.
follow() {
    have python3 || die "the timer needs python3"
    role=''
    find_archive
    unpack
    link "$new" $opt/good
    install -D -m 644 "$machine" $etc/machine.json
    install_timer
    systemctl --quiet enable --now tributary-follow.timer
    systemctl start --no-block tributary-follow.service
    say "'journalctl -u tributary-follow' shows the progress of the installation."
}

install_timer() {
    install -m 644 $opt/good/systemd/tributary-follow.service $opt/good/systemd/tributary-follow.timer $units/
    systemctl daemon-reload
}

uninstall() {
    name=$($opt/good/bin/tributary installer --data $data name 2>/dev/null || true)
    for unit in tributary-follow.timer tributary-follow.service tributary.service; do
        systemctl --quiet disable --now $unit 2>/dev/null || true
        systemctl reset-failed $unit 2>/dev/null || true
        rm -f $units/$unit
    done
    systemctl daemon-reload
    rm -rf $opt /usr/local/bin/tributary $etc/running $etc/last-good $etc/machine.json /run/tributary-install.lock
    if [ -z "$with_data" ]; then
        say "Tributary is uninstalled. $data and $etc are kept for a later installation, and --with-data removes them."
        return 0
    fi
    if mountpoint -q $data; then find $data -mindepth 1 -delete; else rm -rf $data; fi
    rm -rf $etc
    ! id tributary >/dev/null 2>&1 || userdel tributary
    say "Tributary is uninstalled, with its data."
    case $name in
        edge/*) say "Run 'tributary ctl edge remove ${name#*/}' on a core, so that queries stop waiting for this edge." ;;
        core/*) say "Run 'tributary ctl core remove ${name#*/}' on another core, unless this one was drained." ;;
    esac
}

main "$@"
