//! Detects the version of a Java app. The build finds out what it starts: only then are there JARs to look into.

use pontoon_api::builds::runtimes;
use pontoon_api::manifest::Manifest;

use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::inspect::read_files::{GRADLE, GRADLE_SETTINGS};
use crate::languages::rules::{Rules, Web};
use crate::languages::versions::{self, Wanted};
use crate::note::Note;
use crate::xml;

pub(crate) const RULES: Rules = Rules {
    language: "java",
    manifests: &["pom.xml", "build.gradle", "build.gradle.kts", "settings.gradle", "settings.gradle.kts"],
    files: &["*.jar", "*.war"],
    version,
    web,
};

/// The elements with the version in pom.xml.
const IN_POM: [&str; 4] = ["java.version", "maven.compiler.release", "maven.compiler.target", "release"];
/// What precedes it in Gradle's files. The first two name a toolchain.
const IN_GRADLE: [&str; 4] = ["JavaLanguageVersion.of", "jvmToolchain", "sourceCompatibility", "options.release"];

/// The version that the source pins, or else one that compiles for its target.
fn version(files: &Inspection) -> Option<Wanted> {
    let exact = toolchain(files).or_else(|| pinned(files));
    exact.map(|(version, from)| Wanted::new(version.to_string(), from)).or_else(|| compatible(files))
}

const OLDEST_IN_DEBIAN: u32 = 17;

/// The next one that hosts can have without a registry: a newer Java runs what was written for an older one.
fn compatible(files: &Inspection) -> Option<Wanted> {
    if let Some((exact, from)) = toolchain(files) {
        return Some(Wanted::new(exact.to_string(), from));
    }
    let (wanted, from) = pinned(files).or_else(|| target(files))?;
    let known = runtimes::of_language("java").filter(|known| known.version.major >= OLDEST_IN_DEBIAN);
    let next = known.map(|known| known.version.major).filter(|version| *version >= wanted).min();
    Some(Wanted::new(next.unwrap_or(wanted).to_string(), from))
}

/// Spring Boot supports Java 11 since 2.1.
pub(crate) fn needs_version_8(files: &Inspection) -> bool {
    let of_parent = |name| xml::values_in(files.text("pom.xml").unwrap_or_default(), "parent", name).concat();
    let is_old = ["1.", "2.0."].iter().any(|start| of_parent("version").starts_with(start));
    let asks_for_another =
        toolchain(files).or_else(|| pinned(files)).or_else(|| target(files)).is_some_and(|(named, _)| named > 8);
    of_parent("artifactId") == "spring-boot-starter-parent" && is_old && !asks_for_another
}

pub(crate) fn other_version(files: &Inspection, chosen: u32) -> Option<Note> {
    let (named, from) = toolchain(files).or_else(|| pinned(files)).or_else(|| target(files))?;
    (named != chosen).then(|| {
        Note::info(format!(
            "{from} names Java {named}, and the app is built and run with {chosen}. For that very version, write \
             runtime = \"java-{named}\" under [build] in pontoon.toml"
        ))
    })
}

/// Whether a build file names a group, an artifact or a plugin that begins so. Those of Gradle are programs, so any
/// mention counts.
pub(crate) fn uses(files: &Inspection, name: &str) -> bool {
    let poms = files.texts().filter(|(path, _)| path.rsplit('/').next() == Some("pom.xml"));
    let mut names = poms.flat_map(|(_, text)| ["groupId", "artifactId"].map(|tag| xml::values(text, tag))).flatten();
    names.any(|found| found.starts_with(name))
        || GRADLE.into_iter().any(|file| files.text(file).is_some_and(|text| text.contains(name)))
}

/// `None` for an app that comes built.
pub(crate) fn compile(files: &Inspection) -> Result<Option<String>, SourceError> {
    if files.has_file("pom.xml") {
        let maven = if files.has_file("mvnw") { "sh ./mvnw" } else { "mvn" };
        let settings = if files.has_file("settings.xml") { " --settings settings.xml" } else { "" };
        return Ok(Some(format!("{maven} --batch-mode -DskipTests{settings} package")));
    }
    check_wrapper(files)?;
    if !files.has_file("gradlew") {
        return Ok(None);
    }
    let declares_stage = |line: &str| {
        let words =
            Vec::from_iter(line.split(|c: char| !c.is_alphanumeric() && c != '/').filter(|word| !word.is_empty()));
        matches!(words[..], ["task", "stage", ..] | ["tasks", "register" | "create", "stage", ..])
    };
    // As on Heroku.
    let has_stage = GRADLE[..2].iter().filter_map(|file| files.text(file)).flat_map(str::lines).any(declares_stage);
    let task = if has_stage { "stage" } else { "build" };
    // In one process besides the wrapper, so that it fits into the memory of a build.
    let small = "--no-daemon --max-workers=2 -Pkotlin.compiler.execution.strategy=in-process";
    Ok(Some(format!("sh ./gradlew --console=plain {small} --init-script ~/init.gradle {task} -x check")))
}

/// Gradle takes no other version than that of its toolchain, unless a resolver lets it download one.
fn toolchain(files: &Inspection) -> Option<(u32, &'static str)> {
    let has_resolver = GRADLE_SETTINGS.iter().any(|file| files.text(file).is_some_and(|text| text.contains("foojay")));
    let in_file = |file| after(files, file, &IN_GRADLE[..2]);
    GRADLE.into_iter().find_map(in_file).filter(|_| !has_resolver && !files.has_file("pom.xml"))
}

/// The version that follows one of `names` in a file, outside of comments.
fn after(files: &Inspection, file: &'static str, names: &[&str]) -> Option<(u32, &'static str)> {
    let lines = files.text(file)?.lines().filter(|line| !line.trim_start().starts_with("//"));
    let mut rests = names.iter().flat_map(|name| lines.clone().filter_map(move |line| Some(line.split_once(name)?.1)));
    rests.find_map(major).map(|version| (version, file))
}

fn pinned(files: &Inspection) -> Option<(u32, &'static str)> {
    let property = |file: &'static str, name: &str| {
        let line = files.text(file)?.lines().find_map(|line| line.trim_start().strip_prefix(name))?;
        Some((major(line.trim_start_matches([' ', '=', ':']))?, file))
    };
    property("system.properties", "java.runtime.version")
        .or_else(|| property(".sdkmanrc", "java"))
        .or_else(|| Some((major(&versions::from_asdf(files, "java")?.text)?, ".tool-versions")))
}

/// The version that it is compiled for.
fn target(files: &Inspection) -> Option<(u32, &'static str)> {
    let pom = files.text("pom.xml").unwrap_or_default();
    IN_POM
        .iter()
        .flat_map(|name| xml::values(pom, name))
        .find_map(|text| Some((major(&resolved(pom, text)?)?, "pom.xml")))
        .or_else(|| GRADLE.into_iter().find_map(|file| after(files, file, &IN_GRADLE)))
}

/// Follows references such as `${jdk}`. `None` for a property of another file, and for a cycle.
fn resolved(pom: &str, mut text: String) -> Option<String> {
    const MOST_REFERENCES: usize = 8;
    for _ in 0..MOST_REFERENCES {
        let Some(name) = text.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')) else { return Some(text) };
        // A profile's `<activation>` has elements such as `<jdk>`, too.
        text = xml::values_in(pom, "properties", name).into_iter().next()?;
    }
    None
}

/// 21 of `21.0.2-tem`, `temurin-21.0.2+13`, `(21)` and ` = JavaVersion.VERSION_21`; 8 of `1.8` and `VERSION_1_8`.
fn major(text: &str) -> Option<u32> {
    let start = text.find(|c: char| c.is_ascii_digit())?;
    let mut numbers = text[start..].split(|c: char| !c.is_ascii_digit()).map_while(|part| part.parse().ok());
    match numbers.next()? {
        1 => numbers.next(),
        version => Some(version),
    }
}

fn check_wrapper(files: &Inspection) -> Result<(), SourceError> {
    let with_gradle = !files.has_file("pom.xml") && RULES.manifests.iter().any(|file| files.has_file(file));
    let wrapper = ["gradlew", "gradle/wrapper/gradle-wrapper.jar"];
    if let Some(missing) = wrapper.into_iter().find(|file| with_gradle && !files.has_file(file)) {
        return Err(SourceError::Bad(format!(
            "this app is built with Gradle, but {missing} of the Gradle wrapper is missing. Run `gradle wrapper`, \
             and add the generated files to the source, even if .gitignore excludes *.jar"
        )));
    }
    Ok(())
}

fn web(files: &Inspection, _: &Manifest) -> Result<Web, SourceError> {
    check_wrapper(files)?;
    Ok(Web {
        command: START.into(),
        because: "the JAR or WAR of the build".into(),
        is_site: false,
        build: vec![("PONTOON_START", START.into())],
    })
}

/// The script that the build writes to start the app.
const START: &str = "bin/web";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detect;
    use crate::inspect::Files;

    #[test]
    fn the_version_is_found_where_each_tool_has_it() {
        let cases: [(Files, &str, &str); 14] = [
            (&[("pom.xml", "")], "java-21", "pom.xml"),
            (&[("pom.xml", "<java.version>17</java.version>")], "java-17", "pom.xml"),
            (&[("pom.xml", "<java.version>1.8</java.version>")], "java-17", "pom.xml"),
            (&[("pom.xml", "<java.version>${x}</java.version>\n<release>18</release>")], "java-21", "pom.xml"),
            (
                &[
                    ("pom.xml", "<java.version>17</java.version>"),
                    ("system.properties", "a=1\njava.runtime.version = 21\n"),
                ],
                "java-21",
                "system.properties",
            ),
            (&[("pom.xml", ""), (".sdkmanrc", "# x\njava=17.0.9-tem\n")], "java-17", ".sdkmanrc"),
            (&[("pom.xml", ""), (".tool-versions", "java temurin-17.0.9+9\n")], "java-17", ".tool-versions"),
            (&[("build.gradle", "languageVersion = JavaLanguageVersion.of(17)")], "java-17", "build.gradle"),
            (&[("build.gradle", "sourceCompatibility = '17'")], "java-17", "build.gradle"),
            (&[("build.gradle", "sourceCompatibility = JavaVersion.VERSION_1_8\n")], "java-17", "build.gradle"),
            (&[("build.gradle.kts", "kotlin { jvmToolchain(21) }")], "java-21", "build.gradle.kts"),
            (
                &[("settings.gradle.kts", ""), ("app/build.gradle.kts", "JavaLanguageVersion.of(17)")],
                "java-17",
                "app/build.gradle.kts",
            ),
            (&[("shop.jar", "")], "java-21", "shop.jar"),
            (&[("shop.war", ""), (".tool-versions", "nodejs 22")], "java-21", "shop.war"),
        ];
        for (files, runtime, from) in cases {
            let wrapper = [("gradlew", ""), ("gradle/wrapper/gradle-wrapper.jar", "")];
            let detected = detect(&Inspection::from_files(&[files, &wrapper].concat()), &Default::default()).unwrap();
            let command = detected.processes.values().next().unwrap().command.as_str();
            assert_eq!((detected.label().as_str(), command), (runtime, "bin/web"), "{files:?}");
            assert!(detected.because.contains(from), "{files:?}: {}", detected.because);
            assert_eq!(detected.settings.build_env["PONTOON_START"], "bin/web");
        }
    }

    #[test]
    fn what_cannot_be_built_is_refused() {
        let cases: [(Files, &str); 4] = [
            (&[("build.gradle", "JavaLanguageVersion.of(7)")], "build.gradle asks for java 7"),
            (&[("pom.xml", "<java.version>99</java.version>")], "pom.xml asks for java 99"),
            (&[("build.gradle", "")], "gradlew of the Gradle wrapper is missing"),
            (&[("build.gradle", ""), ("gradlew", "")], "gradle/wrapper/gradle-wrapper.jar of the Gradle"),
        ];
        for (files, words) in cases {
            let message = detect(&Inspection::from_files(files), &Default::default()).unwrap_err().to_string();
            assert!(message.contains(words), "{message}");
        }
    }

    #[test]
    fn a_jar_beside_a_manifest_is_only_a_file() {
        let files = [("requirements.txt", "gunicorn"), ("app.py", "app = 1"), ("tool.jar", "")];
        assert_eq!(detect(&Inspection::from_files(&files), &Default::default()).unwrap().label(), "python-3.13");
    }
}
