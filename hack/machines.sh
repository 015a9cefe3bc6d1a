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
