//! Each process gets SIGTERM once, whatever has started it.

use nix::sys::signal::Signal;

use crate::support::Init;

/// Prints each SIGTERM, and needs half a second to save its work.
const APP: &str = r#"APP=$| = 1; $SIG{TERM} = sub { print "term\n"; $left //= 25 }; print "ready\n";
    for (1 .. 500) { select undef, undef, undef, 0.02; last if defined $left && !$left-- } print "saved\n""#;
/// Forwards late, since the kernel merges signals that arrive together.
const FORWARDS: &str = r#"trap 'sleep 0.1; kill $!' TERM; perl -e "$APP" & wait; wait"#;

/// Runs `script` in a shell that calls itself `name`, and returns what is printed after SIGTERM.
fn stop(name: &str, script: &str) -> String {
    let mut init = Init::start(&["env", APP, "bash", "-c", r#"exec -a "$0" sh -c "$1""#, name, script]);
    assert_eq!(init.line(), "ready");
    init.signal(Signal::SIGTERM);
    init.end().stdout
}

#[test]
fn an_app_that_outlives_its_shell_gets_one_signal() {
    assert_eq!(stop("sh", r#"trap 'sleep 0.1; exit' TERM; perl -e "$APP" & wait"#), "term\nsaved\n");
}

#[test]
fn an_app_below_a_package_manager_that_forwards_gets_one_signal() {
    for name in ["npm start", "/opt/pnpm", "node /app/.yarn/releases/yarn-4.9.1.cjs", "node --no-warnings npm-cli.js"] {
        assert_eq!(stop(name, FORWARDS), "term\nsaved\n", "{name}");
    }
    assert_eq!(stop("bun", &format!("export npm_lifecycle_event=start; {FORWARDS}")), "term\nsaved\n");
}

#[test]
fn an_app_in_another_process_group_gets_one_signal() {
    for name in ["sh", "pnpm"] {
        assert_eq!(stop(name, r#"setsid perl -e "$APP" & wait"#), "term\nsaved\n", "{name}");
    }
}

#[test]
fn a_package_manager_that_outlives_its_script_gets_the_signal_then() {
    let script = r#"trap 'echo parent; exit' TERM; perl -e "$APP" & wait; sleep 10 & wait"#;
    assert_eq!(stop("yarn", script), "term\nsaved\nparent\n");
    // These are apps with a child process.
    for name in ["bun", "node yarn-shop.js"] {
        let printed = stop(name, script);
        assert!(["parent\nterm\nsaved\n", "term\nparent\nsaved\n"].contains(&&*printed), "{name}: {printed}");
    }
}
