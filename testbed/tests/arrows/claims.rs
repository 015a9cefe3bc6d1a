//! The tests that docs/security.md, docs/guarantees.md and testbed/README.md name must exist.

use std::path::Path;
use std::process::Command;

#[test]
fn the_tests_that_the_manual_names_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let pages = ["docs/security", "docs/guarantees", "testbed/README"];
    let text = pages.map(|page| std::fs::read_to_string(root.join(format!("{page}.md"))).unwrap()).concat();
    let names = Vec::from_iter(text.split('`').skip(1).step_by(2).filter(|code| code.matches('_').count() > 3));
    assert!(names.len() > 20, "{names:?}");
    let mut grep = Command::new("grep");
    grep.current_dir(root).args([
        "-rhoE",
        "--include=*.rs",
        r"fn \w+\(",
        "agent",
        "balancer",
        "cli",
        "controller",
        "shared",
        "testbed",
    ]);
    let functions = String::from_utf8(grep.output().unwrap().stdout).unwrap();
    let missing = Vec::from_iter(names.into_iter().filter(|name| !functions.contains(&format!("fn {name}("))));
    assert!(missing.is_empty(), "{missing:?}");
}
