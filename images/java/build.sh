#!/bin/bash
# Builds a Java app with Maven or Gradle, and writes the script that starts what they made.
set -euo pipefail
# shellcheck source=../build-lib.sh source-path=SCRIPTDIR
. /pontoon/build-lib.sh

# Options for every Java of the build, which reads neither $HOME nor the variables for proxies and certificates.
java_options() {
    local scheme name
    echo "-XX:MaxRAMPercentage=60 -Duser.home=$HOME"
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
        java /pontoon/TrustStore.java "$SSL_CERT_FILE" "$HOME/trust-store" >&2 || return 1
        echo "-Djavax.net.ssl.trustStore=$HOME/trust-store -Djavax.net.ssl.trustStorePassword=changeit"
    fi
}

# Every Java says that it read them.
show() { sed -u '/^Picked up JAVA_TOOL_OPTIONS/d; s/^/       /'; }

# Runs a wrapper as people save it: with line ends of Windows, or not executable.
wrapper() { # FILE ARGUMENTS...
    sed -i 's/\r$//' "$1"
    sh "./$1" "${@:2}"
}

maven() {
    local -a command=(mvn) options=(--batch-mode -DskipTests "-Dmaven.repo.local=$MAVEN_USER_HOME/repository")
    [ ! -f mvnw ] || command=(wrapper mvnw)
    [ ! -f settings.xml ] || options+=(--settings settings.xml)
    step "Building with Maven"
    # Without a line for each download.
    MAVEN_OPTS="-Dorg.slf4j.simpleLogger.log.org.apache.maven.cli.transfer.Slf4jMavenTransferListener=warn ${MAVEN_OPTS:-}" \
        "${command[@]}" "${options[@]}" package 2>&1 | show || fail "Maven could not build the app; its message is above"
}

gradle() {
    [ -f gradlew ] || fail "there is no gradlew: run 'gradle wrapper', and add the generated files to the source"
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
    # As on Heroku, the task `stage` runs instead of `build`.
    local task=build
    ! grep -qsE '^\s*(task\s+|tasks\.(register|create)\W+)stage\b' build.gradle build.gradle.kts || task=stage
    step "Building with Gradle"
    # In one process besides the wrapper, so that it fits into the memory of a build.
    wrapper gradlew --no-daemon --console=plain --max-workers=2 -Pkotlin.compiler.execution.strategy=in-process \
        --init-script "$HOME/init.gradle" "$task" -x check 2>&1 | show || fail "Gradle could not build the app; its message is above"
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
        javax2jakarta "$1" "$folder.war" 2>&1 | show || fail "the conversion failed; its message is above"
        mv "$folder.war" "$1"
    fi
    rm -r "$folder"
}

write_start() { # SCRIPT
    local -a programs folders=(.)
    local command folder
    # Each module of an app has such a folder.
    if [ -f pom.xml ]; then
        mapfile -t folders < <(find . -name target -type d -prune)
    elif [ -f gradlew ]; then
        mapfile -t folders < <(find . -name build -type d -prune)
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
            if ! has_main "$program"; then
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
MAVEN_USER_HOME=$(cache_folder maven)
GRADLE_USER_HOME=$(cache_folder gradle)
options=$(java_options) || fail "Java cannot read the certificates in $SSL_CERT_FILE; its message is above"
export MAVEN_USER_HOME GRADLE_USER_HOME JAVA_TOOL_OPTIONS="${options//$'\n'/ }"
step "Java app, $(java --version 2>/dev/null | sed -n 1p)"
run_hook pre_compile
if run_command; then
    :
elif [ -f pom.xml ]; then
    maven
elif [ -f gradlew ] || compgen -G '*.gradle*' >/dev/null; then
    gradle
fi
run_hook post_compile
[ -z "${PONTOON_START:-}" ] || write_start "$PONTOON_START"
step "Build done"
