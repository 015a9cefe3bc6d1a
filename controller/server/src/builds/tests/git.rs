//! Pushes with the real git. A script takes the place of `pontoon`, which deploys them.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Output;
use std::time::Duration;

use axum::body::Body;
use http::header::AUTHORIZATION;
use http::{Request, StatusCode};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use pontoon_api::call;
use tokio::net::TcpListener;
use tokio::process::Command;

use crate::fixture::{ELECTED, Fixture, HERE, TOKEN, header, parsed};
use crate::rest::serve;

/// Deploys every commit except those with a file `bad`; with a file `slow` it takes for ever.
const PROGRAM: &str = r#"#!/bin/sh
cd "$GIT_DIR" && read -r old new name
echo "$* deploys $(git archive "$new" | tar t | tr '\n' ' ')"
! git cat-file -e "$new:bad" 2>/dev/null || exit 3
! git cat-file -e "$new:slow" 2>/dev/null || { echo $$ >../slow; exec sleep 600; }
"#;

/// A controller that takes pushes to the app `shop`, and a repository.
struct Pushing {
    fixture: Fixture,
    address: SocketAddr,
    folder: tempfile::TempDir,
}

impl Pushing {
    async fn start() -> Self {
        let fixture = Fixture::with_apps().await;
        let program = fixture.folder.path().join("pontoon");
        std::fs::write(&program, PROGRAM).unwrap();
        std::fs::set_permissions(&program, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        pontoon_kit::spawn(serve(listener, fixture.app.clone(), None, (Default::default(), fixture.shutdown.clone())));
        let pushing = Self { fixture, address, folder: tempfile::tempdir().unwrap() };
        pushing.git(&["init", "--quiet", "--initial-branch=main"]).await;
        pushing
    }

    fn path(&self) -> &Path {
        self.folder.path()
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("git");
        command.args(["-c", "user.name=a", "-c", "user.email=a@b"]).args(arguments).current_dir(self.path());
        command
            .env("HOME", self.path())
            .env("GIT_CONFIG_NOSYSTEM", "1")
            .env("GIT_TERMINAL_PROMPT", "0")
            .env("LC_ALL", "C");
        command
    }

    async fn git(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().await.expect("git is installed")
    }

    async fn commit(&self, file: &str, content: &[u8]) {
        std::fs::write(self.path().join(file), content).unwrap();
        self.git(&["add", "--all"]).await;
        assert!(self.git(&["commit", "--quiet", "--message", file]).await.status.success());
    }

    fn url(&self, token: &str) -> String {
        format!("http://anybody:{}@{}/git/shop.git", token.replace(' ', "%20"), self.address)
    }

    /// Pushes `main`, and returns whether that succeeded, and what git printed.
    async fn push(&self, token: &str) -> (bool, String) {
        let output = self.git(&["push", &self.url(token), "main"]).await;
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

#[tokio::test]
async fn a_push_succeeds_if_its_commit_can_be_deployed() {
    let pushing = Pushing::start().await;
    let (_, token) = pushing.fixture.token(&["deploy:shop"], None).await;
    // More than git sends at once, and random, so that it is not compressed.
    let random: Vec<u8> = std::iter::repeat_with(rand::random::<[u8; 32]>).take(100_000).flatten().collect();
    pushing.commit("large", &random).await;
    let (is_ok, printed) = pushing.push(&token).await;
    assert!(is_ok && printed.contains("remote: git pre-receive --app shop deploys large"), "{printed}");
    assert!(pushing.push(&token).await.1.contains("Everything up-to-date"));

    pushing.commit("bad", b"").await;
    let (is_ok, printed) = pushing.push(&token).await;
    assert!(!is_ok && printed.contains("deploys bad large") && printed.contains("hook declined"), "{printed}");
    pushing.git(&["rm", "bad"]).await;
    pushing.commit("good", b"").await;
    let (is_ok, printed) = pushing.push(&token).await;
    assert!(is_ok && printed.contains("deploys good large"), "{printed}");

    // This controller's repository is older than the app, which was deployed elsewhere.
    let created_at = pushing.fixture.run(call::show_app(&parsed("shop"))).await.1["created_at"].clone();
    let deployed = pushing.fixture.folder.path().join(format!("git/shop.{created_at}.git/deployed"));
    std::fs::write(deployed, "another bundle").unwrap();
    pushing.git(&["reset", "--hard", "HEAD~2"]).await;
    pushing.commit("other", b"").await;
    let (is_ok, printed) = pushing.push(&token).await;
    assert!(is_ok && printed.contains("[new branch]") && printed.contains("deploys large other"), "{printed}");
}

#[tokio::test]
async fn an_app_does_not_inherit_the_commits_of_a_destroyed_one() {
    let pushing = Pushing::start().await;
    pushing.commit("secret", b"").await;
    assert!(pushing.push(TOKEN).await.0);
    let advertised = async || {
        let request = Request::get("/git/shop.git/info/refs?service=git-receive-pack");
        let request = request.header(AUTHORIZATION, format!("Bearer {TOKEN}")).body(Body::empty()).unwrap();
        let (status, body) = pushing.fixture.send(request).await;
        assert_eq!(status, StatusCode::OK);
        String::from_utf8_lossy(&body).contains("refs/")
    };
    assert!(advertised().await);
    pushing.fixture.recreate("shop").await;
    assert!(!advertised().await);
}

#[tokio::test]
async fn git_shows_why_it_is_refused() {
    let pushing = Pushing::start().await;
    pushing.commit("file", b"").await;
    let (_, blog) = pushing.fixture.token(&["deploy:blog"], None).await;
    for (token, part) in [(blog.as_str(), "remote: token t"), ("a wrong token", "remote: the token is not valid")] {
        let (is_ok, printed) = pushing.push(token).await;
        assert!(!is_ok && printed.contains(part) && !printed.contains(&token.replace(' ', "%20")), "{printed}");
    }
    // Git often sends a user name alone before it asks for the password.
    for _ in 0..20 {
        let request = Request::get("/git/shop.git/info/refs").header(AUTHORIZATION, "Basic dG9rZW46");
        let answer = pushing.fixture.app.answer(request.body(Body::empty()).unwrap(), HERE).await;
        assert_eq!(
            (answer.status(), header(&answer, "www-authenticate").unwrap().get(..5)),
            (StatusCode::UNAUTHORIZED, Some("Basic"))
        );
    }
    let url = pushing.url(TOKEN);
    for (arguments, part) in [
        (["push", &url.replace("shop", "nope"), "main"], "remote: app nope does not exist"),
        (["fetch", &url, "main"], "remote: this repository only accepts pushes"),
        (["push", &format!("http://{}/git/shop.git", pushing.address), "main"], "could not read Username"),
    ] {
        let output = pushing.git(&arguments).await;
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && printed.contains(part), "{part}: {printed}");
    }
}

#[tokio::test]
async fn the_processes_of_a_push_end_when_its_client_leaves() {
    let pushing = Pushing::start().await;
    pushing.commit("slow", b"").await;
    let client = pushing.command(&["push", &pushing.url(TOKEN), "main"]).process_group(0).spawn().unwrap();
    let file = pushing.fixture.folder.path().join("git/slow");
    let until = async |what: &str, check: &dyn Fn() -> bool| {
        let checking = async {
            while !check() {
                tokio::time::sleep(Duration::from_millis(10)).await
            }
        };
        tokio::time::timeout(ELECTED, checking).await.expect(what);
    };
    let process = || std::fs::read_to_string(&file).ok().filter(|text| text.ends_with('\n'));
    until("the hook runs", &|| process().is_some()).await;
    let process = Path::new("/proc").join(process().unwrap().trim());
    assert!(process.exists());
    // Another process of git has the connection.
    let group = Pid::from_raw(client.id().unwrap() as i32);
    killpg(group, Signal::SIGKILL).unwrap();
    until("the hook has ended", &|| !process.exists()).await;
    let temporary = pushing.fixture.folder.path().join("git/tmp");
    until("its folder is removed", &|| std::fs::read_dir(&temporary).unwrap().count() == 0).await;
}
