#!/bin/bash
# Builds a Java app with Maven or Gradle, and writes the script that starts what they made.
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

# Options for every Java of the build, which reads neither $HOME nor the variables for proxies and certificates.
java_options() {
    local scheme name store
    echo "-XX:MaxRAMPercentage=60.0 -Duser.home=$HOME"
    for scheme in http https; do
        name=${scheme}_proxy
        if [[ ${!name:-} =~ ^(https?://)?([^/@]*@)?([^:/]+):([0-9]+) ]]; then
            echo "-D$scheme.proxyHost=${BASH_REMATCH[3]} -D$scheme.proxyPort=${BASH_REMATCH[4]}"
            # For Maven.
            echo "-Daether.connector.http.useSystemProperties=true"
        fi
    done
    [ -z "${no_proxy:-}" ] || echo "-Dhttp.nonProxyHosts=$(sed -E 's/ //g; s/(^|,)\./\1*./g; s/,/|/g' <<<"$no_proxy")"
    if [ -s "${SSL_CERT_FILE:-}" ]; then
        store=$(cache_folder trust)/$(cat "$SSL_CERT_FILE" "$release/toolchains" | cache_key)
        if [ ! -s "$store" ]; then
            java -cp /pontoon TrustStore "$SSL_CERT_FILE" "$store.part" >&2 && mv "$store.part" "$store" || return 1
        fi
        echo "-Djavax.net.ssl.trustStore=$store -Djavax.net.ssl.trustStorePassword=changeit"
    fi
}

configure_maven() {
    # Without a line for each download.
    local quiet=-Dorg.slf4j.simpleLogger.log.org.apache.maven.cli.transfer.Slf4jMavenTransferListener=warn
    export MAVEN_OPTS="$quiet -Dmaven.repo.local=$MAVEN_USER_HOME/repository ${MAVEN_OPTS:-}"
}

configure_gradle() {
    # The plugin `application` packs its program twice; what is needed is the unpacked one.
    cat >"$HOME/init.gradle" <<'INIT'
allprojects {
    afterEvaluate { project ->
        project.tasks.matching { it.name == 'build' }.all {
            dependsOn project.tasks.matching { it.name == 'installDist' }
        }
        project.tasks.matching { it.name ==~ /(.*D|d)ist(Zip|Tar)/ }.all { enabled = false }
    }
}
INIT
}

# Whether `java -jar` can start a file.
has_main() { unzip -p "$1" META-INF/MANIFEST.MF 2>/dev/null | grep -c '^Main-Class:' >/dev/null; }

# Prints what starts the app, of all that a build left in a folder.
program_in() { # FOLDER
    local file
    local -a archives=("$1"/*.[jw]ar) files
    # Of Gradle. In the top folder, these are the libraries of an app that comes built.
    [ "$1" = . ] || archives+=("$1"/libs/*.[jw]ar)
    for file in "$1"/quarkus-app/quarkus-run.jar "$1"/install/*/bin/*; do
        if [ -f "$file" ] && [[ $file != *.bat ]]; then echo "$file"; return; fi
    done
    # The largest first: it holds the libraries, too.
    mapfile -t files < <(ls -S "${archives[@]}" 2>/dev/null)
    for file in "${files[@]}"; do
        if has_main "$file"; then echo "$file"; return; fi
    done
    for file in "${files[@]}"; do
        if [[ $file = *.war ]]; then echo "$file"; return; fi
    done
}

# Since version 10, Tomcat has the packages jakarta.* instead of javax.*.
for_tomcat() { # WAR
    local folder
    folder=$(mktemp -d)
    unzip -q "$1" -d "$folder"
    if { find "$folder" -type f ! -name '*.jar' -exec cat {} +; find "$folder" -name '*.jar' -exec unzip -qp {} '*.class' \;; } |
        grep -acE 'javax[./]servlet' >/dev/null; then
        step "Converting $1 from javax.* to jakarta.*"
        javax2jakarta "$1" "$folder.war" 2>&1 | indent || fail "the conversion failed; its message is above"
        mv "$folder.war" "$1"
    fi
    rm -r "$folder"
}

# Spring Boot also starts from its unpacked JAR, whose libraries are then a layer. Sets `command`.
unpack_spring_boot() { # JAR
    local main folder=${1%.jar}-unpacked
    main=$(unzip -p "$1" META-INF/MANIFEST.MF | tr -d '\r' | sed -n 's/^Main-Class: //p') || return 0
    [[ $main =~ ^org\.springframework\.boot\.loader(\.launch)?\.JarLauncher$ ]] || return 0
    # Only `java -jar` reads these.
    ! unzip -p "$1" META-INF/MANIFEST.MF | grep -cE '^(Add-|Launcher-Agent|Enable-Native)' >/dev/null || return 0
    unzip -qo "$1" -d "$folder" || fail "$1 cannot be unpacked; write prune = false under [build] in pontoon.toml"
    rm -f "$1" "$1.original"
    [ ! -d "$folder/BOOT-INF/lib" ] || ship_as_layer "$folder/BOOT-INF/lib"
    command="java \$JAVA_OPTS -cp \"$folder\" $main"
}

write_start() { # SCRIPT
    local -a programs folders=(.)
    local command folder
    # Each module of an app has such a folder.
    if [ -f pom.xml ]; then
        mapfile -t folders < <(find . -name node_modules -prune -o -name target -type d -prune -print)
    elif [ -f gradlew ]; then
        mapfile -t folders < <(find . -name node_modules -prune -o -name build -type d -prune -print)
    fi
    mapfile -t programs < <(for folder in "${folders[@]}"; do program_in "$folder"; done)
    case ${#programs[@]} in
        1) ;;
        0) fail "there is nothing to start: no executable JAR, no WAR. Let spring-boot-maven-plugin or maven-shade-plugin make one," \
            "or say how the app starts in pontoon.toml, under [processes]" ;;
        *) fail "there are several programs: ${programs[*]#./}. Choose the one that serves requests in pontoon.toml, under [processes]:" \
            "web = \"java -Dserver.port=\$PORT -jar ${programs[0]#./}\"" ;;
    esac
    local program=${programs[0]#./}
    case $program in
        *.[jw]ar)
            command="java \$JAVA_OPTS -jar \"$program\""
            if [[ $program = */quarkus-run.jar ]]; then
                ship_as_layer "${program%/*}/lib"
            elif has_main "$program"; then
                [ -z "${PONTOON_UNPACK-}" ] || unpack_spring_boot "$program"
            else
                [[ $version != 1.* ]] || fail "Tomcat needs Java 11 or later; ask for that in system.properties"
                for_tomcat "$program"
                command="/pontoon/serve-war \"$program\""
            fi
            ;;
        *) command="\"$program\"" ;;
    esac
    mkdir -p "$(dirname "$1")"
    cat >"$1" <<SCRIPT
#!/bin/sh
# Written by the build. Spring Boot, Quarkus, Micronaut, Ktor and Play have their own names for the port.
for name in server.port quarkus.http.port micronaut.server.port ktor.deployment.port http.port; do
    JAVA_OPTS="-D\$name=\$PORT \${JAVA_OPTS:-}"
done
export JAVA_OPTS
exec $command
SCRIPT
    chmod +x "$1"
    note "$1 starts $program"
}

unset JAVA_TOOL_OPTIONS
version=$(java -version 2>&1 | sed -n 's/.* version "\([^"]*\)".*/\1/p')
use_toolchain Java "$version" /opt/jdk
MAVEN_USER_HOME=$(cache_folder maven)
GRADLE_USER_HOME=$(cache_folder gradle)
options=$(java_options) || fail "Java cannot read the certificates in $SSL_CERT_FILE; its message is above"
export MAVEN_USER_HOME GRADLE_USER_HOME JAVA_TOOL_OPTIONS="${options//$'\n'/ }"
# As `mvn clean` would, which needs a plugin: what came with the source may be of an older version.
[ -z "${PONTOON_COMPILE-}" ] || find . -name node_modules -prune -o -name pom.xml -printf '%h/target\0' | sort -z |
    xargs -0r rm -rf
run_hook pre_compile
build_front_end
keep_previous_assets
configure_maven
configure_gradle
# People save them with the line ends of Windows.
find . -maxdepth 1 -type f \( -name mvnw -o -name gradlew \) -exec sed -i 's/\r$//' {} +
run_command || run_planned "${PONTOON_COMPILE-}"
run_hook post_compile
[ -z "${PONTOON_START:-}" ] || write_start "$PONTOON_START"
finish
