//! Deploying with `git push`, after a webhook, and from a zip, with the real git and a whole cluster.

mod project;

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::{Cluster, Options, app};

/// A repository with an app, and a home folder of its own.
struct Repository<'a> {
    cluster: &'a Cluster,
    home: &'a Path,
    source: &'a Path,
}

impl Repository<'_> {
    /// Runs a command there; returns whether it succeeded, and all its output.
    fn run(&self, command: &mut Command) -> Result<(bool, String)> {
        let command = command.current_dir(self.source).stdin(Stdio::null());
        command
            .env("HOME", self.home)
            .env("GIT_CONFIG_NOSYSTEM", "1")
            .env("GIT_TERMINAL_PROMPT", "0")
            .env("LC_ALL", "C");
        let output = command.output().context("a command that does not start")?;
        let printed = [output.stdout, output.stderr].concat();
        Ok((output.status.success(), String::from_utf8_lossy(&printed).into_owned()))
    }

    fn git(&self, arguments: &[&str]) -> Result<(bool, String)> {
        self.run(Command::new("git").args(arguments))
    }

    fn pontoon(&self, arguments: &[&str]) -> Result<(bool, String)> {
        self.run(&mut self.cluster.command(arguments)?)
    }

    fn commit(&self, message: &str) -> Result<()> {
        for arguments in [&["add", "--all"][..], &["commit", "--quiet", "--message", message]] {
            let (is_ok, printed) = self.git(arguments)?;
            ensure!(is_ok, "git {arguments:?}: {printed}");
        }
        Ok(())
    }
}

/// Git's settings for a test's home folder.
const CONFIG: &str =
    "[user]\n\tname = a\n\temail = a@b\n[credential]\n\thelper = store\n[init]\n\tdefaultBranch = main\n";

#[test]
fn a_pushed_commit_is_deployed_or_the_push_is_refused() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(Options::process())?;
    let source = app::copy_of("procfile-hello", folder.path())?;
    std::fs::write(folder.path().join(".gitconfig"), CONFIG)?;
    let repository = Repository { cluster: &cluster, home: folder.path(), source: &source };
    repository.git(&["init", "--quiet"])?;
    repository.commit("first")?;

    cluster.run(&["app", "create", "procfile-hello"])?.ok()?;
    let (is_ok, printed) = repository.pontoon(&["git", "remote"])?;
    ensure!(is_ok && printed.contains("deploy with: git push pontoon main"), "{printed}");
    let (is_ok, printed) = repository.git(&["push", "pontoon", "main"])?;
    ensure!(is_ok && printed.contains("remote: v1 is live"), "{printed}");
    cluster.until_serves("procfile-hello.localhost", "release v1")?;
    // As with `pontoon deploy`, [scale] counts for the first release.
    let shown = cluster.json(&["app", "show", "procfile-hello"])?;
    ensure!(shown["scale"]["web"]["memory"] == 32 << 20, "{shown}");

    let (is_ok, printed) = repository.git(&["push", "pontoon", "main:feature"])?;
    ensure!(is_ok && printed.contains("remote: feature was stored, but not deployed"), "{printed}");
    let wrong = format!("{}/git/procfile-hello.git", cluster.rest(0).replace("://", "://any:wrong@"));
    let (is_ok, printed) = repository.git(&["push", &wrong, "main"])?;
    ensure!(!is_ok && printed.contains("remote: the token is not valid"), "{printed}");

    // Hosts without Docker have no builds.
    app::write(folder.path(), "procfile-hello", &[("bin/build", "#!/bin/sh")])?;
    repository.commit("a broken build")?;
    let (is_ok, printed) = repository.git(&["push", "pontoon", "main"])?;
    let is_refused = !is_ok && printed.contains("[remote rejected] main -> main");
    ensure!(is_refused && printed.contains("remote: error: the build of procfile-hello failed"), "{printed}");
    ensure!(cluster.get(0, "procfile-hello.localhost", "/")?.1.contains("release v1"), "the app has changed");

    std::fs::remove_file(source.join("bin/build"))?;
    repository.commit("no build")?;
    let zip = folder.path().join("hello.zip");
    let zip = zip.to_str().context("a path that is not UTF-8")?;
    repository.git(&["archive", "--prefix=hello-main/", "--output", zip, "HEAD"])?;
    let (is_ok, printed) = repository.pontoon(&["deploy", zip, "--app", "procfile-hello"])?;
    ensure!(is_ok && printed.contains("in the folder hello-main") && printed.contains("v2 is live"), "{printed}");

    // Another controller has no repository yet, and that of the first is older than the app.
    let token = format!("://any:{}@", cluster.token());
    let other = format!("{}/git/procfile-hello.git", cluster.rest(1).replace("://", &token));
    for (remote, live) in [(other.as_str(), "v3 is live"), ("pontoon", "v4 is live")] {
        let (is_ok, printed) = repository.git(&["push", remote, "main"])?;
        ensure!(is_ok && printed.contains(live) && printed.contains("[new branch]"), "{printed}");
    }
    let (is_ok, printed) = repository.git(&["push", "pontoon", "main"])?;
    ensure!(is_ok && printed.contains("Everything up-to-date"), "{printed}");
    Ok(())
}

#[test]
fn the_first_push_sets_up_an_app_that_was_created_empty() -> Result<()> {
    let (folder, cluster) = (tempfile::tempdir()?, Cluster::start(Options::process())?);
    let files = [
        ("Procfile", "web: echo key ${#SECRET_KEY} >index.html; exec python3 -m http.server $PORT\n"),
        ("pontoon.toml", "name = \"shop\"\n[build]\nruntime = \"procfile\"\n"),
        (".env.example", "SECRET_KEY=\n"),
        ("Gemfile", "gem 'pg'\n"),
    ];
    let source = app::write(folder.path(), "shop", &files)?;
    std::fs::write(folder.path().join(".gitconfig"), CONFIG)?;
    let repository = Repository { cluster: &cluster, home: folder.path(), source: &source };
    repository.git(&["init", "--quiet"])?;
    repository.commit("first")?;
    cluster.run(&["app", "create", "shop"])?.ok()?;
    repository.pontoon(&["git", "remote"])?;

    // Hosts without Docker run no databases.
    let (is_ok, printed) = repository.git(&["push", "pontoon", "main"])?;
    ensure!(!is_ok && printed.contains("`git push -o no-database` leaves its databases out"), "{printed}");
    ensure!(!cluster.run(&["env", "list", "--app", "shop"])?.ok()?.contains("SECRET_KEY"));
    let (is_ok, printed) = repository.git(&["push", "-o", "no-database", "pontoon", "main"])?;
    ensure!(is_ok && printed.contains("remote: generated SECRET_KEY"), "{printed}");
    cluster.until_serves("shop.localhost", "key 64")
}

/// A server for the repositories and archives of the current folder, as GitHub is one. It prints its port.
const GIT_SERVER: &str = r#"
import http.server, os, subprocess
class Git(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        path, _, query = self.path.partition('?')
        body = self.rfile.read(int(self.headers.get('Content-Length') or 0))
        env = dict(os.environ, GIT_PROJECT_ROOT=os.getcwd(), GIT_HTTP_EXPORT_ALL='1', PATH_INFO=path, QUERY_STRING=query,
            REQUEST_METHOD=self.command, CONTENT_TYPE=self.headers.get('Content-Type') or '', CONTENT_LENGTH=str(len(body)),
            HTTP_CONTENT_ENCODING=self.headers.get('Content-Encoding') or '', GIT_PROTOCOL=self.headers.get('Git-Protocol') or '')
        answer = subprocess.run(['git', 'http-backend'], input=body, env=env, stdout=subprocess.PIPE).stdout
        if path.endswith('.tar.gz'):
            answer = b'Content-Type: application/gzip\r\n\r\n' + open(path[1:], 'rb').read()
        self.wfile.write(b'HTTP/1.0 200 OK\r\n' + answer)
    do_POST = do_GET
server = http.server.HTTPServer(('127.0.0.1', 0), Git)
print(server.server_port, flush=True)
server.serve_forever()
"#;

/// Ends the server when dropped.
struct GitServer(Child);

impl Drop for GitServer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Serves the repositories of `folder`; returns the URL of the folder, too.
fn serve_repositories(folder: &Path) -> Result<(GitServer, String)> {
    let mut command = Command::new("python3");
    command.args(["-c", GIT_SERVER]).current_dir(folder).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut server = GitServer(command.spawn()?);
    let mut port = String::new();
    BufReader::new(server.0.stdout.take().context("no output")?).read_line(&mut port)?;
    Ok((server, format!("http://127.0.0.1:{}", port.trim())))
}

#[test]
fn a_webhook_deploys_the_newest_commit_of_its_branch() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(Options::process())?;
    let source = app::copy_of("procfile-hello", folder.path())?;
    std::fs::write(folder.path().join(".gitconfig"), CONFIG)?;
    let repository = Repository { cluster: &cluster, home: folder.path(), source: &source };
    repository.git(&["init", "--quiet"])?;
    repository.commit("first")?;
    repository.git(&["clone", "--quiet", "--bare", ".", "../hello.git"])?;
    repository.git(&["archive", "--prefix=hello-main/", "--output", "../main.tar.gz", "HEAD"])?;
    let (_server, url) = serve_repositories(folder.path())?;

    cluster.run(&["app", "create", "procfile-hello"])?.ok()?;
    let webhook = cluster.json(&["git", "webhook", "--app", "procfile-hello"])?;
    let webhook = webhook["url"].as_str().context("no URL")?.to_owned();
    let event = |branch: &str| {
        let repository = serde_json::json!({ "clone_url": format!("{url}/hello.git") });
        serde_json::json!({ "ref": format!("refs/heads/{branch}"), "repository": repository }).to_string()
    };
    let send = |event: &str| -> Result<String> {
        let sent = Command::new("curl").args(["--silent", "--max-time", "20", "--data", event, &webhook]).output()?;
        Ok(String::from_utf8_lossy(&sent.stdout).into_owned())
    };
    let refused = send(&event("main"))?;
    ensure!(refused.contains("private address 127.0.0.1") && refused.contains("source_networks"), "{refused}");

    cluster.configure_controllers("source_networks = [\"127.0.0.1\"]")?;
    let ignored = send(&event("feature"))?;
    ensure!(ignored.contains("deployed after a push to main or master"), "{ignored}");
    let answer = send(&event("main"))?;
    ensure!(answer.starts_with("deploy"), "{answer}");
    cluster.until_serves("procfile-hello.localhost", "release v1")?;
    // The next one waits for the first to end, and has nothing to do.
    // A webhook waits only some seconds for its result, so a busy machine may need another delivery.
    pontoon_testbed::until("the first deploy to end", pontoon_testbed::cluster::PATIENCE, || {
        let answer = send(&event("main"))?;
        ensure!(answer == "deployed main to procfile-hello\n", "{answer}");
        Ok(())
    })?;
    ensure!(cluster.get(0, "procfile-hello.localhost", "/")?.1.contains("release v1"), "it was deployed twice");

    let archive = format!("{url}/main.tar.gz");
    let deployed = cluster.run(&["deploy", "--archive-url", &archive, "--app", "procfile-hello"])?;
    let all = [&*deployed.stdout, &deployed.stderr].concat();
    ensure!(all.contains("in the folder hello-main") && all.contains("v2 is live"), "{all}");
    let missing = send(&event("master"))?;
    ensure!(missing.contains("master was not deployed") && missing.contains("couldn't find remote ref"), "{missing}");
    Ok(())
}
