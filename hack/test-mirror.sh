#!/usr/bin/env bash
# Runs pjdfstest and fsx on the mirror's file system while it streams. It fails if a result differs from that of ext4,
# or the replica from the volume. Needs root, and installs both programs from crates.io if they are missing.
#
# usage: hack/test-mirror.sh     PONTOON_MIRROR_BIN names the example `pair` if that is built
set -euo pipefail
cd "$(dirname "$0")/.."

readonly operations=50000
if [ -z "${PONTOON_MIRROR_BIN:-}" ]; then
    cargo build --locked --release -p pontoon-mirror --example pair
    PONTOON_MIRROR_BIN=${CARGO_TARGET_DIR:-target}/release/examples/pair
fi
for program in pjdfstest fsx; do
    command -v $program >/dev/null || cargo install --debug --quiet $program
done

work=$(mktemp -d)
disk=$work/disk
finish() {
    if [ -n "${mirror_PID:-}" ]; then
        exec {orders}>&-
        wait "$mirror_PID" || true
    fi
    umount --lazy "$disk" && rm -rf "$work"
}
trap finish EXIT

chmod 755 "$work"
mkdir "$disk" "$work/other"
truncate -s 2G "$work/image"
mkfs.ext4 -q "$work/image"
mount -o loop "$work/image" "$disk"
mkdir -p "$disk"/{plain,mount,source/data}
cp -a "$disk/source" "$disk/replica"
coproc mirror { exec "$PONTOON_MIRROR_BIN" "$disk/source" "$disk/mount" "$disk/replica"; }
orders=${mirror[1]}
read -r -t 30 <&"${mirror[0]}"

cat >"$work/pjdfstest.toml" <<'END'
[features]
posix_fallocate = {}
rename_ctime = {}
utime_now = {}
utimensat = {}
[settings]
naptime = 0.02
allow_remount = false
expected_failures = []
[dummy_auth]
entries = [["nobody", "nogroup"], ["daemon", "daemon"]]
END
printf '%s\n' 'flen = 4194304' '[weights]' >"$work/fsx.toml"
printf '%s = 1\n' close_open invalidate mapread mapwrite read write truncate fsync fdatasync posix_fallocate \
    punch_hole sendfile posix_fadvise copy_file_range >>"$work/fsx.toml"

# The C library knows the limit of hard links only for the file systems in its list, so that test skips itself on ours.
results() { # FOLDER
    { NO_COLOR=1 pjdfstest -c "$work/pjdfstest.toml" -p "$1" -s "$work/other" 2>&1 || true; } |
        grep -E ' (ok|FAILED|skipped)$' | grep -v '^link::link_count_max ' | sort
}
results "$disk/plain" >"$work/of-ext4"
results "$disk/mount/data" >"$work/of-mirror"
echo "pjdfstest: $(grep -c ' ok$' "$work/of-mirror") passed"
diff "$work/of-ext4" "$work/of-mirror"
for seed in 1 2; do
    fsx -f "$work/fsx.toml" -N $operations -S $seed -P "$work" "$disk/mount/data/fsx-$seed"
done

sync --file-system "$disk/mount/data"
echo confirm >&"$orders"
read -r -t 30 <&"${mirror[0]}"
diff --recursive --no-dereference "$disk/mount/data" "$disk/replica/data"
echo "the mirror has the results of ext4, and its replica is equal"
