//! Tests of tokens and contexts: the binary with a mock controller that accepts a single token.

use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::AUTHORIZATION;

/// Accepts the token `secret`, answers a few requests, and records the tokens it receives.
struct Controller {
    address: SocketAddr,
    sent: Arc<Mutex<Vec<String>>>,
    _runtime: tokio::runtime::Runtime,
}

const TOKEN: &str = r#"{"id":7,"name":"mine","scopes":["admin"],"created_at":1,"expires_at":null,"last_used_at":null,
    "expired":false}"#;

fn answer(line: &str) -> (StatusCode, String) {
    let text = match line {
        "GET /v1/token" => TOKEN.to_owned(),
        "GET /v1/apps" => "[]".to_owned(),
        "POST /v1/tokens" => format!(r#"{{"index":9,"token":"pontoon_abc",{}"#, &TOKEN[1..]),
        "DELETE /v1/tokens/t7" | "DELETE /v1/tokens/t8" => {
            r#"{"index":10,"release":null,"deployment":null}"#.to_owned()
        }
        "GET /v1/audit" => {
            let record = r#"{"at":0,"controller":"a","token":7,"token_name":"mine","from":"10.0.0.7","action":"Restart",
                "method":"POST","path":"/v1/apps/shop/restart","app":"shop","status":200,"error":null,"index":3}"#;
            format!(r#"{{"records":[{record},{record}],"missing":["b (it does not answer)"]}}"#)
        }
        "GET /v1/apps/shop/env" => r#"{"KEY":"a\r\nb\u001b"}"#.to_owned(),
        "GET /v1/apps/shop/logs" => {
            r#"{"at":1,"source":"web.s1","stderr":false,"text":"\u001b[31mred\u001b[2J"}"#.to_owned() + "\n"
        }
        "GET /v1/apps/shop/jobs" => r#"[{"name":"a","schedule":"* * * * *","timezone":null,
            "command":"ls\u001b[2J\u009b","next":null,"runs":[]}]"#
            .to_owned(),
        "GET /v1/apps/blog/jobs" => {
            return (StatusCode::CONFLICT, r#"{"error":{"code":"conflict","message":"ls\u001b[2J\u009b"}}"#.to_owned());
        }
        _ => return (StatusCode::NOT_FOUND, r#"{"error":{"code":"not_found","message":"not there"}}"#.to_owned()),
    };
    (StatusCode::OK, text)
}

impl Controller {
    fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let sent = Arc::new(Mutex::new(Vec::new()));
        let log = sent.clone();
        let handler = move |request: Request| {
            let token = request.headers().get(AUTHORIZATION).map(|token| token.to_str().unwrap().to_owned());
            log.lock().unwrap().push(token.clone().unwrap_or_default());
            let line = format!("{} {}", request.method(), request.uri().path());
            async move {
                match token.as_deref() {
                    Some("Bearer secret") => answer(&line),
                    _ => {
                        let refusal = r#"{"error":{"code":"unauthorized","message":"the token is not valid"}}"#;
                        (StatusCode::UNAUTHORIZED, refusal.to_owned())
                    }
                }
            }
        };
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        runtime.spawn(async move { axum::serve(listener, Router::new().fallback(handler)).await });
        Self { address, sent, _runtime: runtime }
    }

    fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    fn sent(&self) -> Vec<String> {
        self.sent.lock().unwrap().clone()
    }
}

fn pontoon(home: &Path, args: &[&str], stdin: &str, variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
    command.args(args).current_dir(home).env("XDG_CONFIG_HOME", home);
    for name in ["PONTOON_URL", "PONTOON_TOKEN", "PONTOON_CA"] {
        command.env_remove(name);
    }
    command.envs(variables.iter().copied());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // Most commands do not read standard input, and may exit before this is written.
    let _ = child.stdin.take().unwrap().write_all(stdin.as_bytes());
    child.wait_with_output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[track_caller]
fn ok(output: Output) -> String {
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stdout)
}

#[track_caller]
fn failed(output: Output, code: i32) -> String {
    assert_eq!(output.status.code(), Some(code), "{}{}", text(&output.stdout), text(&output.stderr));
    text(&output.stderr)
}

#[test]
fn tokens_are_saved_after_a_login_and_only_sent_to_their_cluster() {
    let (home, one, two) = (tempfile::tempdir().unwrap(), Controller::start(), Controller::start());
    let run = |args: &[&str], stdin: &str| pontoon(home.path(), args, stdin, &[]);
    let output = failed(run(&["login", &one.url(), "--token-stdin", "--name", "one"], "wrong\n"), 1);
    assert!(output.contains("not valid"), "{output}");
    assert!(!home.path().join("pontoon/config.toml").exists(), "a refused token is not saved");

    let output = ok(run(&["login", &one.url(), "--token-stdin", "--name", "one"], "secret\n"));
    assert!(output.contains("context one with token t7 (mine), scope admin"), "{output}");
    let file = home.path().join("pontoon/config.toml");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    ok(run(&["login", &two.url(), "--token-stdin", "--name", "two"], "secret"));
    let listed = ok(run(&["context", "list"], ""));
    assert!(listed.lines().any(|line| line.starts_with('*') && line.contains("two")), "{listed}");
    assert!(!listed.contains("secret") && !ok(run(&["context", "list", "-o", "json"], "")).contains("secret"));

    let before = (one.sent().len(), two.sent().len());
    ok(run(&["app", "list"], ""));
    ok(run(&["app", "list", "--context", "one"], ""));
    ok(run(&["context", "use", "one"], ""));
    ok(run(&["app", "list"], ""));
    // Each asks for the apps and for their problems.
    assert_eq!((one.sent().len(), two.sent().len()), (before.0 + 4, before.1 + 2));

    // A saved token is never sent to a URL from another source.
    let elsewhere = [("PONTOON_URL", two.url())];
    let elsewhere: Vec<(&str, &str)> = elsewhere.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let output = failed(pontoon(home.path(), &["app", "list"], "", &elsewhere), 1);
    assert!(output.contains("PONTOON_TOKEN"), "{output}");
    let output = failed(pontoon(home.path(), &["app", "list", "--context", "one"], "", &elsewhere), 2);
    assert!(output.contains("both select a cluster"), "{output}");
    assert_eq!(two.sent().len(), before.1 + 2);
    // An existing context is not changed to another cluster.
    let output = failed(run(&["login", &two.url(), "--token-stdin", "--name", "one"], "secret"), 2);
    assert!(output.contains("--name"), "{output}");

    ok(run(&["logout"], ""));
    let output = failed(run(&["app", "list"], ""), 1);
    assert!(output.contains("pontoon context use"), "{output}");
    ok(run(&["context", "remove", "two"], ""));
    let output = failed(run(&["app", "list"], ""), 1);
    assert!(output.contains("pontoon login") && output.contains("pontoon machine add"), "{output}");
    assert!(!fs::read_to_string(&file).unwrap().contains("secret"));
}

#[test]
fn login_without_a_terminal_needs_a_token() {
    let home = tempfile::tempdir().unwrap();
    let output = failed(pontoon(home.path(), &["login", "http://127.0.0.1:1"], "", &[]), 2);
    assert!(output.contains("--token-stdin"), "{output}");
    let output = failed(pontoon(home.path(), &["login", "http://127.0.0.1:1", "--token-stdin"], "\n", &[]), 2);
    assert!(output.contains("empty"), "{output}");
    let output = failed(pontoon(home.path(), &["login", "https://127.0.0.1:1", "--token-stdin"], "x", &[]), 1);
    assert!(output.contains("--ca"), "{output}");
}

#[test]
fn new_tokens_are_printed_alone_and_the_audit_log_names_missing_controllers() {
    let (home, controller) = (tempfile::tempdir().unwrap(), Controller::start());
    let url = controller.url();
    let run = |args: &[&str]| pontoon(home.path(), args, "", &[("PONTOON_URL", &url), ("PONTOON_TOKEN", "secret")]);
    let made = run(&["token", "create", "--scope", "admin", "--ttl", "30d"]);
    assert_eq!(text(&made.stdout), "pontoon_abc\n");
    assert!(text(&made.stderr).contains("t7 (mine): admin"), "{}", text(&made.stderr));
    let json: serde_json::Value =
        serde_json::from_str(&ok(run(&["token", "create", "--scope", "read", "-o", "json"]))).unwrap();
    assert_eq!((&json["token"], &json["id"]), (&"pontoon_abc".into(), &7.into()));
    assert_eq!(
        ok(run(&["token", "remove", "t7"])),
        "token t7 is revoked; this client was using it: log in with another token, using `pontoon login URL`\n"
    );

    let audit = run(&["audit", "--since", "1h", "-n", "5"]);
    assert!(text(&audit.stderr).contains("lacks the records of b"), "{}", text(&audit.stderr));
    let lines = ok(audit);
    assert!(
        lines.contains("1970-01-01T00:00:00Z   t7 mine   10.0.0.7   Restart   shop   200      3       a"),
        "{lines}"
    );
    let lines = ok(run(&["audit", "-o", "json"]));
    assert!(lines.lines().count() == 2 && lines.lines().all(|line| line.starts_with('{')), "{lines}");
}

#[test]
fn stored_escape_sequences_are_printed_as_text() {
    let (home, controller) = (tempfile::tempdir().unwrap(), Controller::start());
    let url = controller.url();
    let run = |args: &[&str]| pontoon(home.path(), args, "", &[("PONTOON_URL", &url), ("PONTOON_TOKEN", "secret")]);
    let table = ok(run(&["cron", "list", "--app", "shop"]));
    let json = ok(run(&["cron", "list", "--app", "shop", "-o", "json"]));
    let error = failed(run(&["cron", "list", "--app", "blog"]), 1);
    for printed in [table, json, error] {
        assert!(printed.contains(r"ls\u001b[2J\u009b"), "{printed:?}");
    }
    assert_eq!(ok(run(&["logs", "--app", "shop"])), "web.s1 | \x1b[31mred\\u001b[2J\n");
    assert_eq!(ok(run(&["env", "get", "KEY", "--app", "shop"])), "a\r\nb\x1b\n", "scripts get the exact value");
}

/// Uses a pseudo-terminal and the signals that Ctrl-C and closing a terminal send.
#[cfg(target_os = "linux")]
#[test]
fn the_terminal_is_restored_after_a_signal_at_the_token_prompt() {
    use nix::pty::openpty;
    use nix::sys::signal::{Signal, kill};
    use nix::sys::termios::{LocalFlags, tcgetattr};
    use nix::unistd::Pid;
    use std::os::unix::process::ExitStatusExt;
    use std::time::{Duration, Instant};
    let home = tempfile::tempdir().unwrap();
    let terminal = openpty(None, None).unwrap();
    let shows = || tcgetattr(&terminal.slave).unwrap().local_flags.contains(LocalFlags::ECHO);
    for signal in [Signal::SIGINT, Signal::SIGTERM] {
        assert!(shows());
        let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
        command.args(["login", "http://127.0.0.1:1"]).env("XDG_CONFIG_HOME", home.path()).stderr(Stdio::null());
        let mut child = command.stdin(terminal.slave.try_clone().unwrap()).spawn().unwrap();
        let start = Instant::now();
        while shows() {
            assert!(start.elapsed() < Duration::from_secs(30) && child.try_wait().unwrap().is_none(), "it asks");
            std::thread::sleep(Duration::from_millis(5));
        }
        kill(Pid::from_raw(child.id() as i32), signal).unwrap();
        let ended = child.wait().unwrap();
        assert_eq!(ended.signal(), Some(signal as i32), "{ended}");
        assert!(shows(), "after {signal}");
    }
}

#[test]
fn contradictory_and_useless_options_are_refused() {
    let (home, controller) = (tempfile::tempdir().unwrap(), Controller::start());
    let url = controller.url();
    let run = |args: &[&str], variables: &[(&str, &str)]| pontoon(home.path(), args, "secret", variables);
    let output = failed(run(&["app", "list"], &[("PONTOON_TOKEN", "secret")]), 1);
    assert!(output.contains("PONTOON_TOKEN is set") && output.contains("PONTOON_URL"), "{output}");
    let login = ["login", &url, "--token-stdin", "--context", "home"];
    let output = failed(run(&[&login[..], &["--name", "work"]].concat(), &[]), 2);
    assert!(output.contains("--name work and --context home"), "{output}");
    let made = run(&login, &[("PONTOON_TOKEN", "other")]);
    assert!(text(&made.stderr).contains("unset PONTOON_TOKEN to use this one"), "{}", text(&made.stderr));
    assert!(ok(made).contains("context home"));
    for line in [
        &["token", "create", "--role", "agent", "--uses", "0"][..],
        &["token", "create", "--role", "agent", "--ttl", "0s"],
        &["token", "create", "--role", "agent", "--ttl", "366d"],
        &["token", "create", "--scope", "read", "--ttl", "3651d"],
        &["login", "https://127.0.0.1:1", "--fingerprint", "zz"],
    ] {
        let output = failed(run(line, &[]), 2);
        assert!(output.contains(line[line.len() - 2]), "{line:?}: {output}");
    }
    assert_eq!(controller.sent(), ["Bearer secret"], "no other request was sent");
}

#[test]
fn revoking_the_token_in_use_prints_a_warning() {
    let (home, one) = (tempfile::tempdir().unwrap(), Controller::start());
    let variables = [("PONTOON_URL", one.url()), ("PONTOON_TOKEN", "secret".to_owned())];
    let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let revoke = |id: &str| ok(pontoon(home.path(), &["token", "remove", id], "", &variables));
    assert_eq!(
        revoke("t7").trim(),
        "token t7 is revoked; this client was using it: log in with another token, using `pontoon login URL`"
    );
    assert_eq!(revoke("t8").trim(), "token t8 is revoked");
}

#[test]
fn files_are_checked_before_the_passphrase_prompt() {
    let (home, one) = (tempfile::tempdir().unwrap(), Controller::start());
    let variables = [("PONTOON_URL", one.url()), ("PONTOON_TOKEN", "secret".to_owned())];
    let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    fs::write(home.path().join("file"), "").unwrap();
    for (line, sentence) in [
        (
            ["backup", "download", "none/today.age"],
            "error: cannot write none/today.age: none does not exist; create it first\n",
        ),
        (["backup", "download", "file/today.age"], "error: cannot write file/today.age: file is not a folder\n"),
        (
            ["backup", "restore", "none.age"],
            "error: cannot read none.age\n  because: No such file or directory (os error 2)\n",
        ),
    ] {
        assert_eq!(failed(pontoon(home.path(), &line, "", &variables), 1), sentence);
    }
    let output = failed(pontoon(home.path(), &["backup", "download", "-", "-o", "json"], "", &variables), 2);
    assert!(output.contains("leave out -o json") && !home.path().join("-").exists(), "{output}");
    let output = failed(pontoon(home.path(), &["backup", "restore", "-"], "no backup", &variables), 2);
    assert!(output.contains("--passphrase-file"), "{output}");
}

#[cfg(target_os = "linux")]
#[test]
fn backups_are_not_written_to_or_read_from_a_terminal() {
    let home = tempfile::tempdir().unwrap();
    let terminal = nix::pty::openpty(None, None).unwrap();
    let run = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pontoon"));
        command
            .args(args)
            .current_dir(home.path())
            .env("PONTOON_URL", "http://127.0.0.1:1")
            .env("PONTOON_TOKEN", "secret");
        let (input, output) = (terminal.slave.try_clone().unwrap(), terminal.slave.try_clone().unwrap());
        command.stdin(input).stdout(output).stderr(Stdio::piped());
        failed(command.spawn().unwrap().wait_with_output().unwrap(), 2)
    };
    assert!(run(&["backup", "download", "-"]).contains("a backup is binary data"));
    assert!(run(&["backup", "restore", "-", "--data-dir", "new"]).contains("a backup is binary data"));
}
