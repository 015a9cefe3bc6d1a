# shellcheck shell=bash
# Installs the versions of PostgreSQL that Debian 13 lacks: from PostgreSQL's own packages, or else from conda-forge.
# Sourced by build.sh.

: "${docker:?}" "${work:?}"
readonly debian_postgres=17
# No package: a service that has run on the repository's extensions, which are newer than Debian's, stays on them.
readonly wants_repository=pgdg-repository
# Debian's package has the repository's address and key.
readonly add_postgres_repository='/pontoon/add-packages postgresql-common postgresql-client &&
    /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y'

# Prints the versions among a runtime's packages that need this file.
other_postgres_versions() { # RUNTIME
    [ "${1%%,*}" = procfile-13 ] || return 0
    tr , '\n' <<<"$1" | sed -En "/-$debian_postgres\$/d; s/^postgresql-([0-9]+)\$/\\1/p"
}

needs_postgres_context() { # RUNTIME
    [ -n "$(other_postgres_versions "$1")" ] || [[ $1, = procfile-13,*"$wants_repository",* ]]
}

# As a build, so that it uses the same proxy, and the image can take its first step from the cache.
reaches_postgres_repository() { # FIRST_LINES VERSION
    local image=pontoon/probe-postgres:$BASHPID
    printf '%s\nRUN apt-get update && apt-cache show postgresql-%s | grep pgdg # %s\n' "$1" "$2" "$SRANDOM" |
        (quietly_build "$image" --force-rm -) >/dev/null 2>&1 || return 1
    "$docker" image rm --no-prune "$image" >/dev/null
}

conda_postgres_packages() { # VERSION PACKAGE...
    local package
    for package in "${@:2}"; do
        case ${package#"postgresql-$1"} in
            '') echo "postgresql=$1" ;;
            -pgvector) echo pgvector ;;
            -postgis-3) echo postgis ;;
            -*) die "PostgreSQL's repository cannot be reached, and only that has $package. Let this host reach it" ;;
        esac
    done
}

# Writes the Dockerfile. Both sources put a version's programs into /usr/lib/postgresql/VERSION/bin.
put_postgres_context() { # PARENT RUNTIME DIRECTORY PACKAGE...
    local version wanted head="FROM $1"$'\nUSER root' packages versions
    local with_repository="$head"$'\n'"RUN ${add_postgres_repository//$'\n'/}"
    mapfile -t versions < <(other_postgres_versions "$2")
    mapfile -t packages < <(printf '%s\n' "${@:4}" | grep -vx $wants_repository)
    if reaches_postgres_repository "$with_repository" "${versions[0]:-$debian_postgres}"; then
        printf '%s\nRUN /pontoon/add-packages %s # %s\n' "$with_repository" "${packages[*]}" "$2" >"$3/Dockerfile"
    elif [ ${#versions[@]} = 0 ]; then
        # A host that takes other versions from conda-forge has run Debian's version since the upgrade.
        command -v micromamba >/dev/null ||
            die "PostgreSQL's repository cannot be reached, and Debian's extensions are older than those of this" \
                "database. Let this host reach it"
        say "PostgreSQL's repository cannot be reached; falling back to Debian"
        printf '%s\nRUN /pontoon/add-packages %s # %s\n' "$head" "${packages[*]}" "$2" >"$3/Dockerfile"
    else
        command -v micromamba >/dev/null ||
            die "PostgreSQL's repository cannot be reached, and Debian has only version $debian_postgres. Let this" \
                "host reach it, or install micromamba to take version ${versions[0]} from conda-forge"
        say "PostgreSQL's repository cannot be reached; falling back to conda-forge"
        for version in "${versions[@]}"; do
            wanted=$(conda_postgres_packages "$version" "${packages[@]}") || exit
            copy_from_conda_forge "${wanted//$'\n'/ }" "/usr/lib/postgresql/$version" "$3/pontoon/$version"
            mapfile -t packages < <(printf '%s\n' "${packages[@]}" | grep -v "^postgresql-$version")
        done
        printf '%s\nRUN /pontoon/add-packages postgresql-client %s # %s\nCOPY pontoon /usr/lib/postgresql\n' \
            "$head" "${packages[*]}" "$2" >"$3/Dockerfile"
        chmod -R a+rX "$3/pontoon"
    fi
    for version in "${versions[@]}"; do adapt_postgres "$version"; done >>"$3/Dockerfile"
    echo 'USER app' >>"$3/Dockerfile"
}

# Prints instructions.
adapt_postgres() { # VERSION
    # As trust_extensions of the service does for Debian's version.
    echo "RUN find /usr/lib/postgresql /usr/share/postgresql -regextype egrep" \
        "-regex '.*/$1/.*/(vector|postgis|pg_stat_statements).control' -exec sed -i '\$a trusted = true' {} +"
    # The service's scripts use commands of a recent psql.
    (($1 > debian_postgres)) ||
        echo "RUN ln -sf ../../$debian_postgres/bin/psql /usr/lib/postgresql/$1/bin/psql"
}
