# shellcheck shell=sh
# Run by `pontoon upgrade` on each machine, as root: over SSH, or by its agent.
#
# about ROLE                      prints the architecture, who installed the program, its path, a name for the machine,
#                                 and the feature level of the former program if that runs
# install program|package PATH    replaces the program with that from stdin; the former stays beside it
# swap PATH                       exchanges the program and the former one
# restart PATH                    restarts the roles that run another program
# try program|package|previous PATH FOLDER SECONDS
#                                 installs FOLDER/file or swaps, and restarts. Goes back unless FOLDER/keep appears within SECONDS.
#                                 FOLDER/state says how far it is, and FOLDER/errors what has failed
set -eu

restart_roles() { # PATH
    for role in controller agent balancer; do
        unit=pontoon-$role
        case $(systemctl is-active $unit || true) in inactive | unknown) continue ;; esac
        # The package has restarted them already.
        # shellcheck disable=SC3013 # dash and BusyBox have it
        [ "/proc/$(systemctl show --property MainPID --value $unit)/exe" -ef "$1" ] && continue
        # A balancer hands its sockets to the next process.
        if [ $role = balancer ]; then how=reload-or-restart; else how=restart; fi
        systemctl $how $unit || { journalctl --quiet --no-pager --output cat --lines 5 --unit $unit >&2; exit 1; }
    done
}

level_of() { # PROGRAM
    case $(timeout 5 "$1" --version) in
    # These all call themselves 0.1.0, but each has more commands.
    "pontoon 0."*)
        level=3
        ! timeout 5 "$1" service --help >/dev/null || level=4
        ! timeout 5 "$1" project --help >/dev/null || level=5
        echo $level
        ;;
    "pontoon "*)
        said=$(timeout 5 "$1" version --output json) || return 0
        level=$(echo "$said" | sed -n "s/.*feature_level[^0-9]*\([0-9]*\).*/\1/p")
        # Only 1.0 names none.
        echo "${level:-6}"
        ;;
    esac
}

state() { echo "$1" >state.new && mv state.new state; }

try() { # KIND PATH SECONDS
    # For the agent's answer to arrive.
    sleep 2
    status=0 before=$(cksum <"$2")
    if [ "$1" = previous ]; then sh "$0" swap "$2"; else sh "$0" install "$1" "$2" <file; fi || status=$?
    rm file
    [ $status = 0 ] || { state failed && return; }
    : >errors
    if sh "$0" restart "$2"; then
        state waiting
        for _ in $(seq "$3"); do
            [ ! -e keep ] || { state kept && return; }
            sleep 1
        done
    fi
    # After an upgrade that is repeated, the previous version is not the one that ran.
    [ "$(cksum <"$2")" = "$before" ] || sh "$0" swap "$2"
    state undone
    sh "$0" restart "$2"
}

case $1 in
about)
    path=$(systemctl show --property ExecStart --value "pontoon-$2" | sed -n "s/^{ path=\([^ ;]*\).*/\1/p")
    [ -n "$path" ] || { echo "systemd has no service pontoon-$2" >&2; exit 1; }
    kind=program
    ! dpkg -S "$path" >/dev/null 2>&1 || kind=package
    previous=$(level_of "$path.previous" </dev/null 2>/dev/null)
    echo "$(uname -m) $kind $path $(uname -n)-$(cat /etc/machine-id) $previous"
    ;;
install)
    folder=$(mktemp -d /var/tmp/pontoon.XXXXXX)
    program=$3
    trap 'rm -rf "$folder" "$program.new" "$program.former"' EXIT
    cp -p "$3" "$3.former"
    sync "$3.former"
    if [ "$2" = package ]; then
        chmod 755 "$folder"
        cat >"$folder/pontoon.deb"
        DEBIAN_FRONTEND=noninteractive apt-get install --quiet --yes --no-install-recommends --reinstall --allow-downgrades \
            --option DPkg::Lock::Timeout=60 "$folder/pontoon.deb" </dev/null >&2
    else
        cat >"$3.new"
        chmod 755 "$3.new"
        sync "$3.new"
        case $("$3.new" --version </dev/null) in
        "pontoon "*) mv "$3.new" "$3" ;;
        *) echo "the new program does not run here" >&2 && exit 1 ;;
        esac
    fi
    # After an upgrade that is repeated, the former version is still the one before.
    cmp -s "$3.former" "$3" || mv "$3.former" "$3.previous"
    ;;
swap)
    [ -e "$2.previous" ] || { echo "this machine has no version to go back to: there is no $2.previous" >&2; exit 1; }
    mv "$2" "$2.new"
    mv "$2.previous" "$2"
    mv "$2.new" "$2.previous"
    ;;
restart) restart_roles "$2" ;;
try)
    cd "$4"
    try "$2" "$3" "$5" 2>>errors
    ;;
esac
