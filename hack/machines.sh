# Containers with systemd and Docker that stand for machines. Sourced by the tests that need some.

readonly image=pontoon-test/host:1

# Below what a container of this engine may have; everything else that systemd and a Docker inside need.
readonly -a as_host=(--cap-add ALL --cap-drop SYS_RESOURCE --security-opt seccomp=unconfined --security-opt apparmor=unconfined
    --tmpfs /run --tmpfs /tmp --tmpfs /run/lock --volume /sys/fs/cgroup:/sys/fs/cgroup --volume /var/lib/docker)

# Makes $image or what the options say, and FOLDER/pontoon for the machines. What went wrong is in FOLDER/last.log.
prepare_machines() { # FOLDER [OPTION OF docker build]…
    local binary=${PONTOON_BIN:-${CARGO_TARGET_DIR:-target}/debug/pontoon}
    local -a options=("${@:2}")
    [ $# -gt 1 ] || options=(--tag "$image")
    # Without what a debugger needs it is a tenth, and so is what each machine is sent.
    strip -o "$1/pontoon" "$binary" &&
        { docker image inspect pontoon/build-base:1 >/dev/null 2>&1 || "$binary" images build --runtime base; } &&
        docker build --quiet "${options[@]}" ansible/tests/hosts >"$1/last.log" 2>&1
}

# Ends the test if there is no Docker. The test has a function `fail`.
docker_or_skip() { # NAME
    ! docker version --format '{{.Server.Version}}' >/dev/null 2>&1 || return 0
    [ "${PONTOON_REQUIRE_DOCKER:-}" != 1 ] || fail "must run here (PONTOON_REQUIRE_DOCKER=1), but the Docker engine does not answer"
    echo "SKIPPED $1: the Docker engine does not answer"
    exit 0
}

# Writes ours.key and ours.pub for minisign, and apt.key and apt.pub.
make_release_keys() { # FOLDER
    local -x GNUPGHOME=$1/gnupg
    hack/setup.sh --release && mkdir --mode 700 "$GNUPGHOME" && minisign -G -W -s "$1/ours.key" -p "$1/ours.pub" &&
        gpg --batch --passphrase '' --quick-generate-key test ed25519 sign &&
        gpg --export-secret-keys >"$1/apt.key" && gpg --export >"$1/apt.pub" && gpgconf --kill all
}

# For `images/build.sh --runtime`.
postgres_runtime() {
    python3 -c 'import sys, tomllib; build = tomllib.load(sys.stdin.buffer)["build"]
print(",".join([build["runtime"], *sorted(build["packages"])]))' <images/services/postgres/pontoon.toml
}

# ---- for tests that set $log and have a function `fail`; the machines are containers named $lab-NAME ----------------

on() { docker exec "$lab-$1" "${@:2}"; }
into() { docker exec --interactive "$lab-$1" "${@:2}"; }
must() { "$@" >"$log" 2>&1 || fail "$*"; }
said() { grep -qF -- "$1" "$log" || fail "it does not say '$1'"; }
says() { must "${@:2}" && said "$1"; } # TEXT COMMAND…

refused() { # SENTENCE COMMAND…
    if "${@:2}" >"$log" 2>&1; then fail "this should have been refused: ${*:2}"; fi
    said "$1"
    say "refused: $1"
}

within() { # SECONDS WHAT COMMAND…
    local deadline=$((SECONDS + $1))
    until "${@:3}" >"$log" 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "$2, not within $1 s"
        sleep 0.3
    done
}
until_true() { within 180 "$@"; }

# With Docker, on the network $lab. Root and op accept the SSH key $work/id_ed25519; servers load $work/images.tar.
make_machine() { # NAME
    must docker run --detach --name "$lab-$1" --hostname "$1" --label "pontoon.test=${lab%%-*}" --network "$lab" --ip "${ip[$1]}" "${as_host[@]}" "$image"
    # sshd refuses everybody but root until this file is gone.
    until_true "$1 is up" on "$1" sh -c 'systemctl is-active --quiet ssh docker && docker info && [ ! -e /run/nologin ]'
    into "$1" sh -c 'mkdir -p /root/.ssh && tee /root/.ssh/authorized_keys >/home/op/.ssh/authorized_keys' <"$work/id_ed25519.pub"
    [ "$1" = laptop ] || must into "$1" docker load --quiet <"$work/images.tar"
}

# On the laptop's port 9000, with the bucket `backups`.
start_minio() { # USER PASSWORD
    must docker cp --follow-link "$(command -v minio)" "$lab-laptop:/usr/local/bin/"
    must on laptop mkdir -p /srv/minio/backups
    must on laptop systemd-run -E "MINIO_ROOT_USER=$1" -E "MINIO_ROOT_PASSWORD=$2" -E MINIO_UPDATE=off -E MINIO_BROWSER=off \
        minio server --quiet /srv/minio
    until_true "MinIO is up" on laptop curl -sSf http://127.0.0.1:9000/minio/health/cluster
}
