# shellcheck shell=bash
# Java apps. Sourced by images/test.sh. Maven takes its plugins from Debian packages here, so that no other repository is needed.

# Maven's settings for that repository. Debian has no checksums in it.
settings() {
    local repository='<id>central</id><url>file:///usr/share/maven-repo</url><releases><checksumPolicy>ignore</checksumPolicy></releases>'
    cat <<XML
<settings>
  <profiles>
    <profile>
      <id>debian</id>
      <repositories><repository>$repository</repository></repositories>
      <pluginRepositories><pluginRepository>$repository</pluginRepository></pluginRepositories>
    </profile>
  </profiles>
  <activeProfiles><activeProfile>debian</activeProfile></activeProfiles>
</settings>
XML
}

test_java() {
    local -x PONTOON_START=bin/web PONTOON_COMPILE='mvn --batch-mode -DskipTests --settings settings.xml package'
    local runtime offline
    runtime_with java-25 libmaven-{compiler,jar,resources,war}-plugin-java libsurefire-java
    offline=$runtime

    source_with settings.xml "$(settings)" target/classes/stale 'from an earlier build'
    cp -R "$examples/java-hello/." "$source"
    build "$offline" "$source"
    output_has 'bin/web starts target/java-hello-1.0.jar'
    [ ! -e "$tree/target/classes/stale" ] || fail "a file of an earlier build ships"
    serve java-25 bin/web
    expect_status /up 200
    expect_status /nothing 404
    curl -s "$base/" | grep -q 'release v7' || fail "java-hello does not say its release"
    # As Java ends on SIGTERM.
    stops_well 143
    pass "java: java-hello builds with Maven, serves and stops"

    cp "$tree/target/java-hello-1.0.jar" "$work/hello.jar"
    source_with README 'Comes built.'
    cp "$work/hello.jar" "$source"
    PONTOON_COMPILE= build java-25 "$source"
    serve java-25 bin/web
    expect_status /up 200
    pass "java: a JAR that comes built"

    source_with settings.xml "$(settings)" src/main/webapp/WEB-INF/web.xml '<web-app version="3.1"/>' \
        src/main/webapp/index.jsp '<%@ page import="javax.servlet.http.Cookie" %><%= new Cookie("old", "page").getValue() %>' \
        pom.xml '<project><modelVersion>4.0.0</modelVersion><groupId>com.example</groupId><artifactId>old</artifactId>
            <version>1</version><packaging>war</packaging></project>'
    build "$offline" "$source"
    output_has 'Converting target/old-1.war from javax.* to jakarta.*'
    serve java-25 bin/web
    [ "$(curl -s "$base/")" = page ] || fail "the page of the WAR answers: $(curl -s "$base/")"
    stops_well 143
    pass "java: a WAR for an old Tomcat"

    source_with Draw.java 'class Draw { public static void main(String[] none) {
        new java.awt.image.BufferedImage(99, 20, 1).createGraphics().drawString("tea", 1, 15); System.out.print("drawn"); } }'
    PONTOON_START= PONTOON_COMPILE='javac Draw.java' build java-21 "$source"
    [[ $(in_servo java-21 'java Draw') = *drawn ]] || fail "$(in_servo java-21 'java Draw')"
    pass "java: draws text"

    # Stands in for Gradle, whose own wrapper downloads it.
    source_with build.gradle '' gradlew $'echo "$*" >arguments\r\nmkdir -p build/install/shop/bin\r\necho "echo \\$JAVA_OPTS" >build/install/shop/bin/shop\r\nchmod +x build/install/shop/bin/shop\r'
    PONTOON_COMPILE='sh ./gradlew --no-daemon build -x check' build java-21 "$source"
    [[ $(cat "$tree/arguments") == *' build -x check' ]] || fail "wrong arguments: $(cat "$tree/arguments")"
    [[ $(in_servo java-21 bin/web) == *-Dserver.port=8080* ]] || fail "the program is not told its port: $(in_servo java-21 bin/web)"
    pass "java: a Gradle wrapper, and the program that it installs"

    source_with settings.xml "$(settings)" src/main/java/Shop.java 'class Shop { void open() { nothing(); } }' \
        pom.xml '<project><modelVersion>4.0.0</modelVersion><groupId>com.example</groupId><artifactId>shop</artifactId>
            <version>1</version></project>'
    build_fails "$offline" "$source" "package' failed"
    output_has 'cannot find symbol'
    sed -i 's/nothing();//' "$source/src/main/java/Shop.java"
    build_fails "$offline" "$source" 'there is nothing to start'
}

test_java
test_own_steps_of java-21 'javac Tea.java' pom.xml 'not used' Tea.java 'class Tea {}'
