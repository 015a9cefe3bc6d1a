# shellcheck shell=bash
# Pulls the makers' images, from the first registry that gives them. Sourced by build.sh.
#
# After a success, $pulled is the image's name on this machine. After a failure, $not_pulled has each registry's answer,
# and $pull_advice says what to do.

: "${docker:?}" "${work:?}" "${here:?}"
pulled='' not_pulled='' pull_advice=''

# The logins of the app that needs the images. Recent versions of docker would read the variable in each try.
readonly logins=${DOCKER_AUTH_CONFIG-}
unset DOCKER_AUTH_CONFIG

# Prints the names to try, in order. On Docker Hub, the names of .NET are not its makers'.
names_of() { # IMAGE
    if [[ $1 = dotnet/* ]]; then
        echo "${PONTOON_DOTNET_REGISTRY:-mcr.microsoft.com}/$1"
    elif [ -n "${PONTOON_IMAGE_REGISTRY-}" ]; then
        echo "$PONTOON_IMAGE_REGISTRY/$1"
    else
        echo "$1"
        [[ $1 = */* ]] || sed "/^#/d; s|\$|/$1|" "$here/mirrors"
    fi
}

registry_of() { if [[ $1 = */* ]]; then echo "${1%%/*}"; else echo docker.io; fi; } # NAME

id_of() { "$docker" image inspect --format '{{.Id}}' "$1" 2>/dev/null; } # NAME

# Takes an image that somebody has pulled or loaded.
find_here() { # IMAGE
    for pulled in $(names_of "$1"); do
        if id_of "$pulled" >/dev/null; then return 0; fi
    done
    pulled=$1
    [[ $1 != dotnet/* ]] && id_of "$1" >/dev/null
}

# With another configuration, docker would no longer know its context.
pull_with_login() { # NAME SECONDS
    local config context
    config=$(mktemp -d "$work/login.XXXXXX")
    printf %s "$logins" >"$config/config.json"
    ln -s "${DOCKER_CONFIG:-${HOME-}/.docker}/contexts" "$config/"
    context=$("$docker" context inspect --format '{{.Name}}')
    timeout "$2" "$docker" --config "$config" --context "$context" pull --quiet "$1"
}

pull_without_login() { timeout "$2" "$docker" pull --quiet "$1"; } # NAME SECONDS

advice_for() { # ANSWER
    case ${1,,} in
        # With containerd's image store, only the registry's own words are left.
        *toomanyrequests* | *'429 too many requests'* | *'rate limit'* | *'rate exceeded'*)
            echo "Deploy again later, or get a higher limit with 'pontoon registry login --username NAME'" ;;
        *unauthorized* | *'incorrect username or password'*)
            echo "Give the app a valid login with 'pontoon registry login'" ;;
        *'manifest unknown'* | *': not found'* | *'no matching manifest'*) echo 'Ask for another version' ;;
        *) echo 'Let this host reach a registry that has it' ;;
    esac
}

# The reason of a failed build has at most 1000 characters, which must hold four of these and the advice.
cause_in() { # ANSWER
    sed -E -e 's/(failed to resolve reference|Get|Head) "[^"]*": |unexpected status from [A-Z]+ request to [^ ]+ //g' \
        -e 's/^unknown: |(failed to do request|error from registry): //g; s/\.$//' <<<"$1" | cut -c1-120
}

try_pull() { # FUNCTION NAME SECONDS SOURCE
    local answer status=0
    answer=$("$1" "$2" "$3" 2>&1 </dev/null) || status=$?
    [ $status != 0 ] || return 0
    answer=${answer##*$'\n'}
    answer=${answer#Error response from daemon: }
    # The code of timeout.
    [ $status != 124 ] || answer="the pull took longer than $3 s"
    [[ ${answer,,} != *'no space left on device'* ]] ||
        die "the disk is full: free some of it, for example with 'docker system prune', then run this again"
    say "  $4: $answer"
    not_pulled+="${not_pulled:+; }$4: $(cause_in "$answer")"
    : "${pull_advice:=$(advice_for "$answer")}"
    return $status
}

# A login that has expired must not be worse than none.
pull_name() { # NAME SECONDS
    local registry status=0
    registry=$(registry_of "$1")
    if [[ $logins = *"$registry"* ]]; then
        try_pull pull_with_login "$1" "$2" "$registry with the app's login" || status=$?
        [ $status != 0 ] && [ $status != 124 ] || return $status
    fi
    try_pull pull_without_login "$1" "$2" "$registry"
}

# Asks for the newest patch, but makes do with an image that is here. SECONDS is the limit for each registry.
pull() { # IMAGE SECONDS
    local former
    not_pulled='' pull_advice=''
    for pulled in $(names_of "$1"); do
        say "pulling $pulled"
        former=$(id_of "$pulled") || former=''
        pull_name "$pulled" "$2" || continue
        if [ -z "$former" ]; then echo "$pulled" >>"$work/pulled"; else echo "$former" >>"$work/former"; fi
        return 0
    done
    find_here "$1" && say "using this machine's $pulled"
}

# Docker would keep each version of them for ever. Our images keep the layers that they are made from, and a name that
# was here before is somebody else's. Docker refuses an image that a container uses.
remove_pulled() {
    local id references
    [ ! -e "$work/pulled" ] || xargs "$docker" image rm <"$work/pulled" || true
    [ -e "$work/former" ] || return 0
    while read -r id; do
        [ "$("$docker" image inspect --format '{{len .RepoTags}}' "$id")" = 0 ] || continue
        # Without its digests, one that is still below an image of ours is removed with that.
        references=$("$docker" image inspect --format '{{range .RepoDigests}}{{.}} {{end}}' "$id")
        xargs "$docker" image rm <<<"$references $id" || true
    done <"$work/former"
}
