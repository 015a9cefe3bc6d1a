#!/usr/bin/env bash
# Makes Pontoon's build and run images on this machine's Docker engine. See README.md beside it.
#
# An image whose label says it was made from the same recipe is left alone, so running this again is quick.
set -euo pipefail

usage() {
    cat <<'USAGE'
usage: build.sh [--runtime NAME]... [--force | --renew] [--run-only]

  --runtime NAME   only the images of this runtime, as in the file runtimes; NAME,PACKAGE,... adds Debian packages, and a last
                   ,@LABEL installs them anew for each label. ,+node-VERSION adds Node.js to the build image
  --force          make them again even if their recipe has not changed, with the newest packages
  --renew          the same, but only those that are more than a day old, so that several calls share what is below their images
  --run-only       only the images that servos run in

Environment:
  PONTOON_DEBIAN_MIRROR   where debootstrap takes Debian from (where this machine's apt does, or else deb.debian.org)
  PONTOON_IMAGE_REGISTRY  the only registry to ask for official images (Docker Hub, then those in the file mirrors)
  PONTOON_DOTNET_REGISTRY the registry of Microsoft's images of .NET (mcr.microsoft.com)
  DOCKER_AUTH_CONFIG      logins for these registries, as in Docker's config.json
  DOCKER                  the docker command (docker)
  TMPDIR                  where debootstrap makes its tree (/var/tmp); not a tmpfs
USAGE
}

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly here
readonly docker=${DOCKER:-docker}
# The mirror that this machine trusts already, and reaches; that of another release of Debian has this one, too.
# Other repositories end in /debian as well, such as Docker's.
own_mirror() {
    apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Origin: Debian' 2>/dev/null |
        awk '/^(https?|file):.*\/debian\/?$/ { sub(/\/$/, ""); print; exit }'
}
mirror=${PONTOON_DEBIAN_MIRROR:-$(own_mirror || true)}
# The contract between these images and the agent; raise it when an agent could not use an older image.
readonly contract=1
# Raise it when debootstrap_import changes what it makes.
readonly debian_recipe=1
readonly label=pontoon.recipe
# What the largest image takes while it is made, and debootstrap's tree.
readonly room_mib=400
# For Debian's 30 MB on a line of 1 Mbit/s. Docker itself gives up on a registry that does not answer.
readonly debian_pull_seconds=300
# For a language.
readonly official_pull_seconds=900
# What new apps get most often.
readonly -a usual_runtimes=(procfile python-3.13 node-24 static)

force=false
# With --force, images that are younger stay.
fresh_seconds=0
kinds=(run build)
# Everything temporary; the debootstrap tree in it belongs to root. Not in /tmp, which since Debian 13 is memory, and takes no devices.
work=$(mktemp -d "${TMPDIR:-/var/tmp}/pontoon-images.XXXXXX")
readonly work
clean_up() {
    remove_pulled >/dev/null 2>&1 || true
    as_root rm -rf --one-file-system "$work" 2>/dev/null || rm -rf "$work"
}
trap clean_up EXIT

# Otherwise debootstrap would inherit the agent's protection from the kernel's OOM killer.
{ echo 1000 >/proc/self/oom_score_adj; } 2>/dev/null || true

# The agent's systemd unit hides the home folder, in which `docker build` wants to write.
[ -w ~ ] || [ -e ~/.docker/config.json ] || export DOCKER_CONFIG=${DOCKER_CONFIG:-$work/docker}

say() { printf '%s\n' "$*"; }
# If a fallback fails, $first_failure says why it was needed.
die() { printf 'images: %s%s\n' "${first_failure-}" "$*" >&2; exit 1; }

# shellcheck source=pull.sh source-path=SCRIPTDIR
. "$here/pull.sh"
# shellcheck source=toolchains.sh source-path=SCRIPTDIR
. "$here/toolchains.sh"
# shellcheck source=postgres.sh source-path=SCRIPTDIR
. "$here/postgres.sh"

# ---- the engine ----------------------------------------------------------------------------------

need_engine() {
    local said
    command -v "$docker" >/dev/null ||
        die "there is no command '$docker': install Docker 20.10 or later (Debian's packages are docker.io and, since Debian 13," \
            "docker-cli), then run this again"
    if ! said=$("$docker" version --format '{{.Server.Version}} {{.Server.APIVersion}}' 2>"$work/log"); then
        case $(<"$work/log") in
            *'permission denied'*)
                die "this user may not use Docker: add it to the group docker with 'sudo usermod -aG docker \$USER', then run" \
                    "'newgrp docker' or log in again" ;;
            *'daemon running'* | *'daemon is running'*)
                die "the Docker engine is not running: start it with 'sudo systemctl start docker', then run this again" ;;
            *) die "the Docker engine cannot be used: $(tail -n 1 "$work/log")" ;;
        esac
    fi
    # API 1.41 is that of 20.10.
    [ "$(printf '%s\n' 1.41 "${said#* }" | sort -V | head -n 1)" = 1.41 ] ||
        die "Docker ${said% *} is too old: install Docker 20.10 or later"
}

# Before an image is made. An engine whose folder is not on this machine says by itself when it has no room.
need_room() { # FOLDER ADVICE
    local free
    free=$(df -Pk "$1" 2>/dev/null | awk 'NR == 2 { print int($4 / 1024) }') || true
    [ "${free:-$room_mib}" -ge $room_mib ] ||
        die "the disk is full: making images needs $room_mib MB in $1, and $free are free: $2, then run this again"
}

need_room_in_engine() {
    local advice="free some, for example with 'docker system prune'" root
    need_room "$("$docker" info --format '{{.DockerRootDir}}')" "$advice"
    # With containerd's image store, images are in its own folder.
    [[ $("$docker" info --format '{{.DriverStatus}}') = *io.containerd.snapshotter* ]] || return 0
    root=$(sed -En "/^ *\[/q; s/^ *root *= *[\"']([^\"']+).*/\1/p" /etc/containerd/config.toml 2>/dev/null) || true
    need_room "${root:-/var/lib/containerd}" "$advice"
}

# ---- runtimes ------------------------------------------------------------------------------------

# Prints language, version and Debian suite or official image of a runtime; nothing if there is none of that name.
facts() {
    awk -v name="${1%%,*}" 'BEGIN { any = version = name; gsub(/[0-9]+/, "*", any); sub(/^[a-z]+-/, "", version) }
        $1 == name { print $2, $3, $4; exit }
        $1 == any { sub(/\*(\.\*)?/, version, $4); print $2, version, $4; exit }' "$here/runtimes"
}

is_official() { [[ $1 = *:* ]]; } # SUITE_OR_IMAGE

# The runtime without a language, which those of that suite are made from.
base_of() { awk -v suite="$1" '$2 == "procfile" && $4 == suite { print $1 }' "$here/runtimes"; }

# The Node.js that builds the front end of an app in another language, as a runtime; nothing if there is none.
node_of() { [[ $1 != *,+node-* ]] || echo "${1##*,+}"; } # RUNTIME

folder_of() { if [ "$1" = procfile ]; then echo base; else echo "$1"; fi; } # LANGUAGE

# As shared/model/src/builds/runtime.rs names them.
image_of() { # run|build RUNTIME
    local name=${2%%,*}
    name=${name/#procfile/base}
    [[ $2 != *,* ]] || name+=-$(printf %s "$2" | sha256sum | cut -c1-12)
    echo "pontoon/$1-$name:$contract"
}

# ---- recipes -------------------------------------------------------------------------------------

# One hash of the named files (paths below this directory) and words.
recipe_hash() { # FILES... -- WORDS...
    local -a files=()
    while [ "$1" != -- ]; do files+=("$1"); shift; done
    shift
    { printf '%s\n' "$@"; (cd "$here" && cat /dev/null ${files[@]+"${files[@]}"}); } | sha256sum | cut -c1-32
}

recipe_of_debian() { recipe_hash -- debian "$debian_recipe" "$1" "$mirror"; } # SUITE

recipe_of() { # run|build RUNTIME
    local kind=$1 runtime=$2 language version suite parent
    if [ -n "$(node_of "$runtime")" ]; then
        recipe_hash node/Dockerfile.front-end -- "$(recipe_of build "${runtime%,+*}")" \
            "$(recipe_of run "$(node_of "$runtime")")"
        return
    elif [[ $runtime = *,* ]]; then
        recipe_hash -- "$kind" "$runtime" "$(recipe_of "$kind" "${runtime%%,*}")"
        return
    fi
    read -r language version suite < <(facts "$runtime")
    case $kind-$language in
        run-procfile) parent=$(recipe_of_debian "$suite") ;;
        run-*) if is_official "$suite"; then parent=$suite; else parent=$(recipe_of run "$(base_of "$suite")"); fi ;;
        build-*) parent=$(recipe_of run "$runtime") ;;
    esac
    local folder
    folder=$(folder_of "$language")
    local -a files=() folders=("$folder")
    ! is_official "$suite" || folders+=(base)
    case $kind in
        # A change of the build script leaves the run image alone.
        run) mapfile -t files < <(cd "$here" && find "${folders[@]}" -type f ! -name build.sh ! -name test.sh \
            ! -name Dockerfile.build ! -name Dockerfile.front-end | LC_ALL=C sort) ;;
        build)
            mapfile -t files < <(cd "$here" && find steps -maxdepth 1 -type f | LC_ALL=C sort)
            files+=(build-lib.sh "$folder/Dockerfile.build" "$folder/build.sh")
            ;;
    esac
    if [[ $kind-$language =~ ^run-(php|static)$ ]]; then files+=(private-files.sh); fi
    recipe_hash "${files[@]}" -- "$kind" "$version" "$parent"
}

is_current() { # IMAGE RECIPE
    local found
    found=$("$docker" image inspect --format "{{index .Config.Labels \"$label\"}} {{.Created}}" "$1" 2>/dev/null) || return
    [ "${found% *}" = "$2" ] || return
    ! $force || ((fresh_seconds > 0 && $(date +%s) - $(date -d "${found#* }" +%s) < fresh_seconds))
}

# ---- the Debian below everything -----------------------------------------------------------------

as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi
}

# A machine that is new has never asked its mirror, and apt names none before that.
find_mirror() {
    [ -z "$mirror" ] && command -v apt-get >/dev/null && as_root apt-get update >/dev/null 2>&1 </dev/null || return 0
    mirror=$(own_mirror || true)
}

need_debootstrap() {
    if [ "$(id -u)" != 0 ] && ! sudo -n true 2>/dev/null; then
        die "debootstrap needs root: run 'sudo pontoon image build'"
    fi
    # Not on a user's PATH in Debian.
    PATH=$PATH:/usr/sbin:/sbin
    command -v debootstrap >/dev/null && return
    command -v apt-get >/dev/null || die "debootstrap is missing: install debootstrap, then run this again"
    # The agent's systemd unit makes /usr read-only.
    as_root test -w /usr || die "debootstrap is missing: run 'sudo apt install debootstrap', then try again"
    say "installing debootstrap"
    quietly 'installing debootstrap' as_root sh -c 'apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends debootstrap'
}

# The end of a log, and in one sentence what many lines of it may say.
show_end() { # LOG
    tail -n 40 "$1" >&2
    if grep -qi 'no space left on device' "$1"; then
        die "the disk is full: free some of it, for example with 'docker system prune', then run this again"
    elif grep -qE 'Temporary failure (resolving|in name resolution)' "$1"; then
        die "the DNS server does not answer (Temporary failure in name resolution): check /etc/resolv.conf, then run this again"
    fi
}

# The last lines of a log as one line, for an error that is shown without the log. A long one has its cause at the end.
last_lines() { # LOG
    { grep -v -e '^I: ' -e '^ ---> ' -e '^Removing intermediate' -e '^[[:space:]]*$' "$1" || true; } | tail -n 3 |
        tr -d '\r' | sed -E 's/^(.{80}).{6,}(.{115})$/\1 ... \2/' | paste -s -d ' '
}

# Shows a command's output only if it fails.
quietly() { # WHAT COMMAND...
    local log what=$1
    shift
    log=$(mktemp "$work/log.XXXXXX")
    if ! "$@" >"$log" 2>&1 </dev/null; then
        show_end "$log"
        die "$what failed: $(last_lines "$log")"
    fi
}

# debootstrap writes the cause of a failure only to its own log. Given no mirror, it takes Debian's, and with HTTPS if
# this machine lacks Debian's keys.
bootstrap() { # SUITE ROOT
    as_root debootstrap --variant=minbase "$1" "$2" ${mirror:+"$mirror"} && return
    as_root tail -n 2 "$2/debootstrap/debootstrap.log" 2>/dev/null
    return 1
}

debootstrap_import() { # SUITE RECIPE
    local suite=$1 image=pontoon/base:$1 source=${mirror:-http://deb.debian.org/debian}
    local first_failure="debian:$1-slim cannot be pulled ($not_pulled). $pull_advice. Without a registry, "
    need_debootstrap
    need_room "$work" "free some, or set TMPDIR to a folder with more room"
    local root=$work/root-$suite
    say "making $image with debootstrap from $source (about a minute)"
    quietly debootstrap bootstrap "$suite" "$root"
    printf 'deb %s %s main\n' \
        "$source" "$suite" "$source" "$suite-updates" "${source%/debian}/debian-security" "$suite-security" |
        as_root tee "$root/etc/apt/sources.list" >/dev/null
    quietly 'upgrading the base image' as_root chroot "$root" sh -c 'apt-get update && DEBIAN_FRONTEND=noninteractive apt-get -y upgrade && apt-get clean'
    trim "$root"
    as_root tar -C "$root" --numeric-owner --one-file-system -c . |
        "$docker" import --change "LABEL $label=$2" --change 'CMD ["bash"]' - "$image" >/dev/null 2>"$work/import-$suite" ||
        die "could not import $image: $(last_lines "$work/import-$suite")"
    as_root rm -rf --one-file-system "$root"
}

# Removes what a container never needs; licences (copyright files) stay.
trim() { # ROOT
    as_root find "$1/usr/share/doc" ! -type d ! -name copyright -delete
    as_root find "$1/usr/share/doc" -type d -empty -delete
    # shellcheck disable=SC2016 # expands in the inner shell
    as_root sh -c 'cd "$1" && rm -rf var/lib/apt/lists/* var/cache/apt/*.bin var/cache/debconf/*-old \
        var/log/*.log var/log/apt/* usr/share/man/* usr/share/info/* usr/share/locale/* usr/share/lintian \
        etc/hostname etc/resolv.conf && find dev -mindepth 1 -delete' sh "$1"
}

make_debian() { # SUITE
    local recipe image=pontoon/base:$1 upstream=debian:$1-slim
    recipe=$(recipe_of_debian "$1")
    is_current "$image" "$recipe" && return
    need_room_in_engine
    if has_parent "$upstream" "$debian_pull_seconds"; then
        say "making $image from $pulled"
        printf 'FROM %s\n' "$pulled" |
            quietly_build "$image" --label "$label=$recipe" -
    else
        debootstrap_import "$1" "$recipe"
    fi
}

# Its packages are upgraded anyway, so one that is here will do.
has_parent() { # IMAGE SECONDS
    if ! $force && find_here "$1"; then return 0; fi
    pull "$@"
}

# ---- images --------------------------------------------------------------------------------------

# Sums up what apt prints.
show_progress() {
    local line unpacked=0 configured=0
    while IFS= read -r line; do
        case $line in
            *'Need to get '*) say "  downloading ${line##*Need to get }" ;;
            *'Unpacking '*) ((++unpacked % 10)) || say "  unpacked $unpacked packages" ;;
            *'Setting up '*) ((++configured % 10)) || say "  set up $configured of $unpacked packages" ;;
        esac
    done
}

quietly_build() { # IMAGE DOCKER_BUILD_ARGS...
    local image=$1 name
    local log=$work/${image//\//-}.log
    shift
    local -a proxies=()
    for name in http_proxy https_proxy no_proxy; do
        [ -z "${!name:-}" ] || proxies+=(--build-arg "$name=${!name}")
    done
    if ! "$docker" build --tag "$image" ${proxies[@]+"${proxies[@]}"} "$@" 2>&1 | tee "$log" | show_progress; then
        show_end "$log"
        die "could not make $image: $(last_lines "$log")"
    fi
}

# Writes a Dockerfile that has conda-forge's Python where the official image has its own.
instead_of_official() { # IMAGE LANGUAGE VERSION DIRECTORY
    [ "$2" = python ] && command -v micromamba >/dev/null ||
        die "$2 $3 comes from the image $1, which cannot be pulled ($not_pulled). $pull_advice." \
            "Without a registry there are" \
            "$(awk -v language="$2" '$2 == language && $4 !~ /:/ { printf "%s%s-%s", comma, $2, $3; comma = ", " }' "$here/runtimes")"
    say "the makers' image of $2-$3 cannot be pulled; falling back to conda-forge"
    # In a subshell, so that the answers for Python's image stay.
    (make_debian trixie)
    copy_from_conda_forge "python=$3" /opt/python "$4/python"
    sed -i -e 's|@PARENT@|pontoon/base:trixie|' -e '/^FROM/a COPY python /opt/python' \
        -e '/^FROM/a RUN ln -s /opt/python/bin/python* /usr/local/bin/ && cp /opt/python/origin /usr/local/' \
        "$4/Dockerfile"
}

make_image() { # run|build RUNTIME
    local image recipe
    image=$(image_of "$1" "$2")
    recipe=$(recipe_of "$1" "$2")
    is_current "$image" "$recipe" && return
    need_room_in_engine
    say "making $image"
    local -a fresh=()
    ! $force || fresh=(--no-cache)
    local context=$work/${image//[:\/]/-}
    put_context "$1" "$2" "$context"
    local replaced
    replaced=$("$docker" image inspect --format '{{.Id}}' "$image" 2>/dev/null) || true
    quietly_build "$image" ${fresh[@]+"${fresh[@]}"} --label "$label=$recipe" "$context"
    # Docker refuses while a container or an image still uses it, and that is as it should be.
    [ -z "$replaced" ] || "$docker" image rm "$replaced" >/dev/null 2>&1 || true
}

# Lays out a Dockerfile, and what goes to /pontoon in the image, with the modes it needs there, whatever modes these files have here.
put_context() { # run|build RUNTIME DIRECTORY
    local language version suite parent folder file name
    mkdir -p "$3/pontoon"
    if [ -n "$(node_of "$2")" ]; then
        sed -e "s|@PARENT@|$(image_of build "${2%,+*}")|" -e "s|@NODE@|$(image_of run "$(node_of "$2")")|" \
            "$here/node/Dockerfile.front-end" >"$3/Dockerfile"
        return
    elif [[ $2 = *,* ]]; then
        name=${2#*,}
        name=${name%,@*}
        if needs_postgres_context "$2"; then
            # shellcheck disable=SC2086 # one word for each package
            put_postgres_context "$(image_of "$1" "${2%%,*}")" "$2" "$3" ${name//,/ }
            return
        fi
        # With the whole runtime in the instruction, Docker's cache does not answer for another @LABEL.
        printf 'FROM %s\nUSER root\nRUN /pontoon/add-packages %s # %s\nUSER app\n' \
            "$(image_of "$1" "${2%%,*}")" "${name//,/ }" "$2" >"$3/Dockerfile"
        return
    fi
    read -r language version suite < <(facts "$2")
    folder=$here/$(folder_of "$language")
    local -a folders=("$folder")
    case $1-$language in
        run-procfile) parent=pontoon/base:$suite ;;
        run-*) parent=$(image_of run "$(base_of "$suite")") ;;
        build-*) parent=$(image_of run "$2") ;;
    esac
    cp "$folder/Dockerfile.$1" "$3/Dockerfile"
    if [ "$1" = run ] && is_official "$suite"; then
        folders+=("$here/base")
        # What run-base adds to Debian comes before what is the language's own.
        { cat "$here/base/Dockerfile.run"; sed '/^FROM/d' "$folder/Dockerfile.run"; } >"$3/Dockerfile"
        if has_parent "$suite" "$official_pull_seconds"; then
            parent=$pulled
        else
            instead_of_official "$suite" "$language" "$version" "$3"
        fi
    fi
    # As text, since older engines know no variables before FROM.
    sed -i -e "s|@PARENT@|$parent|" -e "s|@VERSION@|$version|g" "$3/Dockerfile"
    put_toolchain "$1" "$2" "$version" "$3/toolchain"
    # For recipes that download something besides Debian packages, from behind a company's proxy too.
    cp "${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}" "$3/ca-certificates.crt" 2>/dev/null || : >"$3/ca-certificates.crt"
    if [ "$1" = build ]; then
        install -m 0755 "$folder/build.sh" "$3/pontoon/build"
        install -m 0644 "$here/build-lib.sh" "$3/pontoon/"
        install -D -m 0644 -t "$3/pontoon/steps" "$here"/steps/*.*
        # A new volume gets the owner of its folder.
        mkdir "$3/cache"
        echo 'COPY --chown=10001:10001 cache /cache' >>"$3/Dockerfile"
        # Agents replace an image with another number before a build.
        echo 'LABEL pontoon.steps=3' >>"$3/Dockerfile"
        return
    fi
    if [[ $language =~ ^(php|static)$ ]]; then install -m 0644 "$here/private-files.sh" "$3/pontoon/"; fi
    find "${folders[@]}" -type f | while read -r file; do
        name=${file##*/}
        case $name in
            Dockerfile.* | build.sh | test.sh) ;;
            *.sh) install -m 0755 "$file" "$3/pontoon/${name%.sh}" ;;
            *) install -m 0644 "$file" "$3/pontoon/" ;;
        esac
    done
}

# What all runtimes of a suite are made from.
make_suite() { # SUITE
    make_debian "$1"
    make_image run "$(base_of "$1")"
}

make_runtime() { # RUNTIME
    local kind plain=${1%%,*} without_node=${1%,+node-*}
    for kind in "${kinds[@]}"; do
        make_image "$kind" "$plain"
        [ "$plain" = "$without_node" ] || make_image "$kind" "$without_node"
    done
    if [ "$1" != "$without_node" ] && [ "$kind" = build ]; then
        make_suite bookworm
        make_image run "$(node_of "$1")"
        make_image build "$1"
    fi
}

# Runs a function for each name at the same time: what they make shares nothing, and waits mostly for the network and the disk.
each() { # FUNCTION NAME...
    local name failed= make=$1
    local -A makers=()
    shift
    for name; do
        "$make" "$name" &
        makers[$name]=$!
    done
    for name in "${!makers[@]}"; do
        wait "${makers[$name]}" || failed+=" $name"
    done
    [ -z "$failed" ] || die "not all images could be made, these are missing:$failed"
}

main() {
    local -a runtimes=()
    while [ $# -gt 0 ]; do
        case $1 in
            --runtime) [ $# -ge 2 ] || die "--runtime needs the name of a runtime"; runtimes+=("$2"); shift ;;
            --runtime=*) runtimes+=("${1#*=}") ;;
            --force) force=true ;;
            --renew) force=true fresh_seconds=86400 ;;
            --run-only) kinds=(run) ;;
            -h | --help) usage; exit 0 ;;
            *) usage >&2; die "unknown argument: $1" ;;
        esac
        shift
    done
    [ ${#runtimes[@]} -gt 0 ] || runtimes=("${usual_runtimes[@]}")
    local i language version suite
    local -A suites=()
    for i in "${!runtimes[@]}"; do
        # Its former name.
        [ "${runtimes[i]}" != base ] || runtimes[i]=procfile
        read -r language version suite < <(facts "${runtimes[i]}") ||
            die "unknown runtime '${runtimes[i]}': there are $(awk '!/^#/ { printf "%s%s", comma, $1; comma = ", " }' "$here/runtimes")"
        [[ ${runtimes[i]} =~ ^[a-z0-9.,+-]+(,@[0-9.-]+)?(,\+node-[0-9]+)?$ ]] || die "'${runtimes[i]}' contains characters that are not valid in a package name"
        is_official "$suite" || suites[$suite]=
    done

    need_engine
    find_mirror
    [ ${#suites[@]} -eq 0 ] || each make_suite "${!suites[@]}"
    each make_runtime "${runtimes[@]}"
    say "images are ready: ${runtimes[*]}"
}

main "$@"
