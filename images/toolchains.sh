# shellcheck shell=bash
# Gets a language from its makers' image, or else from conda-forge. Sourced by build.sh.
#
# The result is a folder for a Dockerfile to copy, in which the file `origin` says where it is from. If the folder is
# empty, the Dockerfile installs the language itself.

readonly conda_seconds=900
: "${docker:?}" "${work:?}" "${official_pull_seconds:?}" "${pulled?}" "${not_pulled?}" "${pull_advice?}"

# Prints the makers' image and the folder in it; nothing if this kind of image needs no toolchain.
makers_image() { # run|build RUNTIME VERSION
    case $1-$2 in
        run-node-*) echo "node:$3-slim /usr/local" ;;
        build-go-*) echo "golang:$3-alpine /usr/local/go" ;;
        build-rust-*) echo "rust:$3-slim /usr/local/rustup/toolchains" ;;
        run-java-*) echo "eclipse-temurin:$3-jre /opt/java/openjdk" ;;
        build-java-*) echo "eclipse-temurin:$3-jdk /opt/java/openjdk" ;;
        run-dotnet-*) echo "dotnet/aspnet:$3 /usr/share/dotnet" ;;
        build-dotnet-*) echo "dotnet/sdk:$3 /usr/share/dotnet" ;;
    esac
}

# Prints nothing where the Dockerfile has a fallback of its own.
conda_package() { # run|build RUNTIME VERSION
    case $1-$2 in
        run-node-*) echo "nodejs=$3" ;;
        *-java-17 | *-java-21 | *-java-25) ;;
        *-java-*) echo "openjdk=$3" ;;
        run-dotnet-*) echo "dotnet-aspnetcore=$3" ;;
        build-dotnet-*) echo "dotnet=$3" ;;
    esac
}

copy_from_image() { # IMAGE FOLDER TO
    local container status=0
    container=$("$docker" create "$1" true)
    "$docker" cp "$container:$2" "$3" >/dev/null || status=$?
    "$docker" rm --volumes "$container" >/dev/null
    [ $status = 0 ] || die "could not copy $2 out of the image $1"
    echo "$1" >"$3/origin"
}

copy_from_conda_forge() { # PACKAGES FOLDER_IN_IMAGE TO
    local home=${HOME:-$work} prefix=$3.conda specs
    read -ra specs <<<"$1"
    # The agent's systemd unit hides the home folder.
    [ -w "$home" ] || home=$work
    HOME=$home timeout $conda_seconds micromamba create --yes --always-copy --override-channels --channel conda-forge \
        --prefix "$prefix" --relocate-prefix "$2" "${specs[@]}" >"$prefix.log" 2>&1 </dev/null || {
        show_end "$prefix.log"
        die "neither its makers' image nor conda-forge gave $1" \
            "(${not_pulled:+$not_pulled; }conda-forge: $(tail -n 1 "$prefix.log"))." \
            "${pull_advice:-Ask for another version}"
    }
    case $1 in
        # The rest is libraries that Debian has, too.
        dotnet*) mv "$prefix/lib/dotnet" "$3" ;;
        *) mv "$prefix" "$3" ;;
    esac
    rm -rf "$prefix"{,.log} "$3"/{conda-meta,share/doc,share/man,lib/*.a,lib/lib?*san.so*}
    echo conda-forge >"$3/origin"
}

put_toolchain() { # run|build RUNTIME VERSION TO
    local image folder package target=/opt/${2%%-*}
    read -r image folder < <(makers_image "$@") || { mkdir "$4"; return; }
    package=$(conda_package "$@")
    [ "$1-$target" != build-/opt/java ] || target=/opt/jdk
    if pull "$image" "$official_pull_seconds"; then
        copy_from_image "$pulled" "$folder" "$4"
    elif [ -z "$package" ]; then
        say "the makers' image of $2 cannot be pulled; doing without a registry"
        mkdir "$4"
    elif command -v micromamba >/dev/null; then
        say "the makers' image of $2 cannot be pulled; falling back to conda-forge"
        copy_from_conda_forge "$package" "$target" "$4"
    else
        die "$image cannot be pulled ($not_pulled). $pull_advice. With micromamba on this host, $2 would come from" \
            conda-forge
    fi
    # Other programs would hide Debian's.
    [[ $2 != node-* ]] || find "$4/bin" -mindepth 1 ! -name node ! -name npm ! -name npx ! -name corepack -delete
    chmod -R a+rX "$4"
}
