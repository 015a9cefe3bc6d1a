//! Files as people type and name them.

use crate::detect;
use crate::inspect::{Files, Inspection};

/// The runtime, commands and notes, or the refusal.
#[track_caller]
fn says(files: Files, expected: &str) {
    let said = match detect(&Inspection::from_files(files), &Default::default()) {
        Ok(found) => format!("{} {:?} {:?}", found.label(), found.processes, found.notes),
        Err(error) => error.to_string(),
    };
    assert!(said.contains(expected), "{files:?}: {said}");
}

#[test]
fn versions_are_found_among_comments_and_properties() {
    let label = |file| {
        let files = Inspection::from_files(&[file, ("server.js", "")]);
        detect(&files, &Default::default()).unwrap().label()
    };
    for text in ["# ours\n20\n", "20 # ours", "\r# ours\rv20\r", "mirror=x\n20"] {
        assert_eq!(label((".nvmrc", text)), "node-20", "{text:?}");
    }
    assert_eq!(label(("package.json", r#"{"engines": {"node": 20}}"#)), "node-20");
    let pom = "<jdk>11</jdk><properties><jdk>${v2}</jdk><v2>25</v2></properties><release>${jdk}</release>";
    assert_eq!(label(("pom.xml", pom)), "java-25");
    assert_eq!(label(("pom.xml", "<properties><release>${release}</release></properties>")), label(("pom.xml", "")));
}

#[test]
fn a_procfile_may_have_any_line_ends_and_continued_lines() {
    says(&[("Procfile", "web: ./a\rworker: ./b\r")], "\"./b\"");
    says(&[("Procfile", "web: ./serve \\\r\n  app:app\r\n")], "\"./serve app:app\"");
    says(&[("Procfile", "web gunicorn app:app")], "put a colon after the name");
}

#[test]
fn misnamed_files_are_named() {
    for name in ["Pontoon.toml", "pontoon.toml.txt", ".pontoon.toml", "pontoon.yml", "Procfile.txt"] {
        says(&[(name, ""), ("index.html", "")], &format!("{name} is not read"));
        says(&[(name, "")], &format!("{name} is not read"));
    }
    let others = [("procfile", ""), ("Procfile.txt", ""), ("pontoon.staging.toml", ""), ("requirements.yml", "")];
    assert_eq!(crate::misnamed::find(&Inspection::from_files(&others)), [""; 0]);
}

#[test]
fn no_break_spaces_are_named() {
    says(&[("pontoon.toml", "# a\u{a0}b\nname\u{a0}= 'a'")], "line 2 has a no-break");
    says(&[("fly.toml", "app =\u{a0}'a'")], "line 1 has a no-break");
    says(&[("render.yaml", "services:\n\u{a0}\u{a0}- type: web")], "line 2 has a no-break");
}

#[test]
fn the_faults_of_a_go_mod_are_named() {
    let main = "package main";
    says(&[("go.mod", ""), ("main.go", main)], "names no module");
    says(&[("go.mod", "module a\rgo 1.24\r"), ("main.go", main)], "end in CR");
    says(&[("go.mod", "module a\n//+heroku install ./y"), ("x/main.go", main), ("y/main.go", main)], "bin/y\"");
}
