//! Only the router names a handler. Anything else that called one would skip the check of its scope.
//!
//! The dry run of a project makes that check itself, and its handlers change only a copy of the state.

use std::collections::BTreeSet;

use super::paths::named;
use super::{root, sources};

/// `files` are paths below `src`, with their text.
fn violations(files: &[(String, String)]) -> Vec<String> {
    let module = |file: &str| {
        Vec::from_iter(file.trim_end_matches(".rs").trim_end_matches("/mod").split('/').map(str::to_owned))
    };
    let (_, router) = files.iter().find(|(file, _)| file == "router/mod.rs").expect("a router");
    let routes: BTreeSet<_> = (1..)
        .zip(router.lines())
        .filter(|(_, line)| line.contains("route(endpoint, "))
        .map(|(number, _)| number)
        .collect();
    let on_routes = named(router, &module("router")).into_iter().filter(|used| routes.contains(&used.line));
    let is_defined = |path: &Vec<String>| {
        let (name, parent) = path.split_last().expect("a name");
        files.iter().any(|(file, text)| module(file) == parent && text.contains(&format!("async fn {name}(")))
    };
    let handlers: BTreeSet<_> = on_routes.map(|used| used.path).filter(is_defined).collect();

    let mut found = Vec::new();
    for line in &routes {
        if !named(router.lines().nth(line - 1).expect("it was counted"), &[])
            .iter()
            .any(|used| handlers.iter().any(|handler| handler.ends_with(&used.path)))
        {
            found.push(format!("router/mod.rs:{line}: name the handler by the module that defines it"));
        }
    }
    for (file, text) in files.iter().filter(|(file, _)| !file.starts_with("router/") && file != "dry_run/requests.rs") {
        for used in named(text, &module(file)).iter().filter(|used| handlers.contains(&used.path)) {
            found.push(format!("{file}:{}: {} is a handler", used.line, used.path.join("::")));
        }
    }
    found
}

#[test]
fn only_the_router_names_handlers() {
    let top = root().join("controller/server/src");
    let read = |path: &std::path::PathBuf| {
        (path.strip_prefix(&top).unwrap().display().to_string(), std::fs::read_to_string(path).unwrap())
    };
    let found = violations(&Vec::from_iter(sources(&top).iter().map(read)));
    assert!(found.is_empty(), "{}\nMove what both need into a plain function that takes the caller.", found.join("\n"));
}

#[test]
fn a_handler_is_found_however_it_is_reached() {
    let planted = |file: &str, text: &str| {
        let mut files = vec![
            ("router/mod.rs".to_owned(), "use crate::apps;\nA => route(endpoint, apps::env::show),".to_owned()),
            ("apps/env.rs".to_owned(), "pub async fn show() {}\npub fn plain() {}\n".to_owned()),
        ];
        match files.iter_mut().find(|(name, _)| name == file) {
            Some((_, own)) => own.push_str(text),
            None => files.push((file.to_owned(), text.to_owned())),
        }
        violations(&files).len()
    };
    for (file, text) in [
        ("git.rs", "use crate::apps::env::show as other;"),
        ("git.rs", "use crate::apps::env;\nfn f() { env::show(); }"),
        ("git.rs", "fn f() { crate::apps::env::show(); }"),
        ("apps/mod.rs", "fn f() { env::show(); }"),
        ("apps/env.rs", "fn f() { show(); }"),
    ] {
        assert_eq!(planted(file, text), 1, "{text}");
    }
    assert_eq!(planted("git.rs", "use crate::apps::env;\nfn show() { env::plain(); x.show(); show(); }"), 0);
    assert_eq!(planted("apps/env.rs", "fn f() { let show = || 1; show(); }"), 0);
    assert_eq!(planted("router/mod.rs", "\nB => route(endpoint, apps::exported_again),"), 1);
}
