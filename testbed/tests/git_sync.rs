//! Connected repositories and previews of pull requests, with a real Gitea and a whole cluster.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pontoon_api::call;
use pontoon_api::git_sync::FindRepositories;
use pontoon_testbed::gitea::Gitea;
use pontoon_testbed::{Cluster, Options, api, app, http, skip, until};
use serde_json::{Value, json};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(90);
const REPOSITORY: &str = "/repos/owner/shop";
/// A Procfile app that answers with its file `page`.
const SERVER: &str = r#"
use IO::Socket::INET;
my $server = IO::Socket::INET->new(LocalPort => $ENV{PORT}, Listen => 50, ReuseAddr => 1) or die;
open my $file, "page" or die "no page";
my $page = <$file> . " key=$ENV{KEY} secret=$ENV{SECRET} $ENV{PONTOON_COMMIT}";
while (my $client = $server->accept) {
    while (<$client>) { last if /^\r$/ }
    print $client "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: " . length($page) . "\r\n\r\n$page";
}
"#;

/// The app `shop`, and a private repository that has its source in `web/`.
struct Scene {
    cluster: Cluster,
    gitea: Gitea,
    folder: TempDir,
}

impl Scene {
    fn new(options: Options) -> Result<Self> {
        let (gitea, folder) = (Gitea::start()?, tempfile::tempdir()?);
        let mut scene = Self { cluster: Cluster::start(options)?, gitea, folder };
        scene.cluster.configure_controllers("source_networks = [\"127.0.0.1\"]")?;
        scene.gitea.send("owner", "POST", "/user/repos", &json!({ "name": "shop", "private": true }))?;
        let manifest = "[build]\nruntime = \"procfile\"\n[scale]\nmemory = \"32M\"\n";
        app::write(
            &scene.checkout(),
            "web",
            &[("Procfile", "release: true\nweb: perl server.pl\n"), ("server.pl", SERVER), ("pontoon.toml", manifest)],
        )?;
        scene.git(&["init", "--initial-branch=main"])?;
        scene.git(&["remote", "add", "origin", &scene.gitea.push_url("owner", "owner/shop")])?;
        scene.push("main", "web/page", "first")?;
        // Gitea handles a push in the background, and answers 404 for the pull requests of a repository that it takes for empty.
        until("Gitea to see the first push", PATIENCE, || {
            ensure!(scene.gitea.get(REPOSITORY)?["empty"] == false, "the repository is empty");
            Ok(())
        })?;
        scene.cluster.run(&["app", "create", "shop"])?.ok()?;
        Ok(scene)
    }

    fn checkout(&self) -> PathBuf {
        self.folder.path().join("shop")
    }

    fn git(&self, arguments: &[&str]) -> Result<String> {
        let mut git = Command::new("git");
        git.current_dir(self.checkout()).env("HOME", self.folder.path()).env("GIT_TERMINAL_PROMPT", "0");
        let output = git.args(["-c", "user.name=Tea", "-c", "user.email=tea@example.org"]).args(arguments).output()?;
        ensure!(output.status.success(), "git {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }

    fn commit(&self, file: &str, text: &str) -> Result<String> {
        std::fs::write(self.checkout().join(file), text)?;
        self.git(&["add", "--all"])?;
        self.git(&["commit", "--message", "<b>@all</b> \x1b[2J"])?;
        self.git(&["rev-parse", "HEAD"])
    }

    fn push(&self, branch: &str, file: &str, text: &str) -> Result<String> {
        let commit = self.commit(file, text)?;
        self.git(&["push", "--force", "origin", &format!("HEAD:refs/heads/{branch}")]).map(|_| commit)
    }

    /// Opens a pull request with one commit on top of `main`.
    fn pull(&self, branch: &str, file: &str) -> Result<String> {
        self.git(&["reset", "--hard", "origin/main"])?;
        let commit = self.push(branch, file, branch)?;
        let wanted = json!({ "base": "main", "head": branch, "title": branch });
        self.gitea.send("owner", "POST", &format!("{REPOSITORY}/pulls"), &wanted).map(|_| commit)
    }

    fn close(&self, number: u32) -> Result<()> {
        self.gitea.send("owner", "PATCH", &format!("{REPOSITORY}/pulls/{number}"), &json!({ "state": "closed" }))?;
        until("the preview to go", PATIENCE, || {
            let apps = self.cluster.run(&["app", "list"])?.ok()?;
            ensure!(!apps.contains(&format!("shop-pr-{number}")), "{apps}");
            Ok(())
        })
    }

    /// Runs a command line with `--app shop`. Both the result and the error have all its output.
    fn pontoon(&self, line: &str, input: &str) -> Result<String> {
        let (file, words) = (self.folder.path().join("input"), line.split(' ').chain(["--app", "shop"]));
        std::fs::write(&file, format!("{input}\r\n"))?;
        let mut command = self.cluster.command(&words.collect::<Vec<_>>())?;
        let output = command.current_dir(&self.folder).stdin(std::fs::File::open(file)?).output()?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.success(), "{printed}");
        Ok(printed)
    }

    /// Only webhooks make the cluster look.
    fn connect(&self, options: &str) -> Result<String> {
        self.pontoon(
            &format!("git connect http://{}/owner/shop --poll 1h {options}", self.gitea.web),
            &self.gitea.token,
        )
    }

    fn until_status(&self, commit: &str, state: &str, part: &str) -> Result<()> {
        until(&format!("the status {part}"), PATIENCE, || {
            let found = self.gitea.get(&format!("{REPOSITORY}/commits/{commit}/status"))?;
            ensure!(
                found["state"] == state && found["statuses"].to_string().contains(part),
                "{} {}",
                found["statuses"],
                self.pontoon("git status", "")?
            );
            Ok(())
        })
    }

    fn until_comment(&self, number: u32, part: &str) -> Result<()> {
        until("one comment", PATIENCE, || {
            let comments = self.gitea.get(&format!("{REPOSITORY}/issues/{number}/comments"))?;
            let text = comments[0]["body"].to_string();
            ensure!(comments[1].is_null() && text.contains(part) && !text.contains("@all"), "{comments}");
            Ok(())
        })
    }

    fn releases(&self) -> Result<usize> {
        self.cluster.json(&["release", "list", "--app", "shop"])?.as_array().map(Vec::len).context("a list")
    }
}

fn refused(result: Result<String>, part: &str) -> Result<()> {
    ensure!(
        result.as_ref().is_err_and(|error| error.to_string().contains(part)),
        "not refused with {part:?}: {result:?}"
    );
    Ok(())
}

#[test]
fn the_newest_commit_of_a_connected_branch_is_deployed() -> Result<()> {
    if !skip::gitea_or_skip("a connected branch") {
        return Ok(());
    }
    let scene = Scene::new(Options::process())?;
    let cluster = &scene.cluster;
    refused(scene.connect("--dir web"), "needs a valid token")?;
    refused(scene.connect("--token-stdin --branch mian"), "its default branch is main")?;
    refused(scene.connect("--token-stdin --dir wbe"), "has no folder wbe")?;
    ensure!(scene.pontoon("git status", "")?.contains("not connected"));
    let printed = scene.connect("--token-stdin --dir ./web/")?;
    ensure!(
        printed.contains("added a webhook") && printed.contains("v1 is live") && !printed.contains('\x1b'),
        "{printed}"
    );
    ensure!(!printed.contains("the token may not"), "{printed}");

    scene.until_status(&scene.push("main", "README", "another folder")?, "success", "No changes")?;
    ensure!(scene.releases()? == 1);
    scene.until_status(&scene.push("main", "web/pontoon.toml", "[broken")?, "failure", "git show")?;
    cluster.until_problem("was not deployed")?;
    refused(scene.pontoon("git sync", ""), "pontoon.toml")?;
    cluster.until_serves("shop.localhost", "first")?;

    // The first of these is a force push.
    scene.git(&["reset", "--hard", "HEAD~2"])?;
    // Each costs Gitea seconds of processor time.
    let first = if std::env::var_os("PONTOON_SLOW").is_some() { 1 } else { 17 };
    let mut newest = String::new();
    for number in first..=20 {
        newest = scene.push("main", "web/page", &format!("push {number}"))?;
    }
    scene.until_status(&newest, "success", "Deployed")?;
    cluster.until_serves("shop.localhost", &format!("push 20 key= secret= {newest}"))?;

    cluster.run(&["app", "create", "live"])?.ok()?;
    cluster.run(&["env", "set", "KEY=own", "VITE_API=own", "--app", "live"])?.ok()?;
    refused(cluster.run(&["promote", "--from", "shop", "--app", "live"])?.ok(), "VITE_API is built into")?;
    cluster.run(&["promote", "--from", "shop", "--app", "live", "--force"])?.ok()?;
    cluster.until_serves("live.localhost", "push 20 key=own")?;

    ensure!(!scene.pontoon("git status", "")?.contains("no longer live"));
    scene.pontoon("rollback", "")?;
    ensure!(scene.pontoon("git sync", "")?.contains("no longer live"));

    let connect = format!("git connect http://{}/owner/shop --token-stdin", scene.gitea.web);
    let printed = scene.pontoon(&connect, &scene.gitea.create_token("write:repository")?)?;
    ensure!(printed.contains("the token may not comment on pull requests"), "{printed}");

    scene.pontoon("git disconnect", "")?;
    ensure!(scene.gitea.get(&format!("{REPOSITORY}/hooks"))? == json!([]));
    scene.pontoon("git set --branch production --dir web", "")?;
    scene.commit("web/page", "pushed directly")?;
    let own = format!("{}/git/shop.git", cluster.rest(0).replace("://", &format!("://any:{}@", cluster.token())));
    scene.git(&["push", &own, "HEAD:refs/heads/production"])?;
    cluster.until_serves("shop.localhost", "pushed directly")?;
    let digest = "0".repeat(64);
    scene.commit("web/video", &format!("version https://git-lfs.github.com/spec/v1\noid sha256:{digest}\nsize 9\n"))?;
    refused(scene.git(&["push", &own, "HEAD:refs/heads/production"]), "video is in Git LFS")
}

#[test]
fn rules_choose_the_commits_by_path_message_ci_and_tag() -> Result<()> {
    if !skip::gitea_or_skip("rules for commits") {
        return Ok(());
    }
    let scene = Scene::new(Options::process())?;
    let manifest =
        "[build]\nruntime = \"procfile\"\n[processes]\nweb = \"cd web && perl server.pl\"\n[scale]\nmemory = \"32M\"\n";
    scene.push("main", "web/top.toml", manifest)?;
    refused(scene.connect("--token-stdin --manifest web/top.toml --watch wbe"), "has no wbe")?;
    refused(scene.connect("--token-stdin --watch web/*"), "no patterns")?;
    scene.connect("--token-stdin --manifest web/top.toml --watch web/page")?;
    scene.until_status(&scene.push("main", "web/other", "not watched")?, "success", "No changes")?;

    scene.commit("web/page", "skipped")?;
    scene.git(&["commit", "--amend", "--message", "Text [skip ci]"])?;
    scene.git(&["push", "origin", "HEAD:main"])?;
    scene.until_status(&scene.git(&["rev-parse", "HEAD"])?, "success", "as its message asks")?;
    ensure!(scene.releases()? == 1);
    scene.pontoon("git sync", "")?;
    scene.cluster.until_serves("shop.localhost", "skipped")?;

    ensure!(scene.pontoon("git connect --wait-for-ci", "")?.contains("no checks yet"));
    let tested = scene.push("main", "web/page", "tested")?;
    for (state, printed) in [("pending", "running (tests)"), ("failure", "failed (tests)"), ("success", "v3 is live")] {
        scene.gitea.send(
            "owner",
            "POST",
            &format!("{REPOSITORY}/statuses/{tested}"),
            &json!({ "context": "tests", "state": state }),
        )?;
        let synced = scene.pontoon("git sync", "")?;
        ensure!(synced.contains(printed), "{state}: {synced}");
    }

    ensure!(scene.pontoon("git connect --wait-for-ci=false --tags v*", "")?.contains("no tag matches"));
    for tag in ["v1.9.0", "v1.10.0", "v1.10.0-rc1", "w2"] {
        scene.commit("web/page", &format!("{tag};"))?;
        scene.git(&["tag", "--message", "Release", tag])?;
    }
    scene.git(&["push", "--atomic", "--tags", "origin", "HEAD:main"])?;
    scene.pontoon("git sync", "")?;
    scene.cluster.until_serves("shop.localhost", "v1.10.0;")?;
    scene.pontoon("git sync", "")?;
    ensure!(scene.releases()? == 4);
    Ok(())
}

#[test]
fn a_token_lists_its_repositories() -> Result<()> {
    if !skip::gitea_or_skip("a list of repositories") {
        return Ok(());
    }
    let Scene { cluster, gitea, .. } = &Scene::new(Options::process())?;
    let find = |token: &str| {
        let wanted = FindRepositories { forge_url: format!("http://{}", gitea.web), token: token.into() };
        api::send(cluster.rest(0), cluster.token(), call::find_repositories(&wanted))
    };
    let (status, found) = find(&gitea.token)?;
    ensure!(status == 200 && found.contains(&format!("{}/owner/shop", gitea.web)), "{found}");
    let (status, refusal) = find("wrong")?;
    ensure!((400..500).contains(&status) && refusal.contains("token"), "{status} {refusal}");
    Ok(())
}

#[test]
fn private_submodules_and_large_files_are_fetched_or_named() -> Result<()> {
    if !skip::gitea_or_skip("submodules and Git LFS") {
        return Ok(());
    }
    let scene = Scene::new(Options::process())?;
    let (gitea, content) = (&scene.gitea, "from a large file");
    let digest = pontoon_model::Digest::of(content.as_bytes());
    let pointer = format!("version https://git-lfs.github.com/spec/v1\noid sha256:{digest}\nsize {}\n", content.len());
    scene.connect("--token-stdin --dir web")?;
    let theme = scene.commit("large", &pointer)?;
    scene.git(&["reset", "--hard", "HEAD~"])?;
    std::fs::create_dir(scene.checkout().join("web/theme"))?;
    scene.git(&["update-index", "--add", "--cacheinfo", &format!("160000,{theme},web/theme")])?;
    scene.commit("web/Procfile", "web: cp theme/large page && perl server.pl\n")?;
    scene.push("main", ".gitmodules", "[submodule \"theme\"]\n path = web/theme\n url = ../theme.git\n")?;
    refused(scene.pontoon("git sync", ""), "cannot fetch the submodule theme")?;

    gitea.send("owner", "POST", "/user/repos", &json!({ "name": "theme", "private": true }))?;
    scene.git(&["push", &gitea.push_url("owner", "owner/theme"), &format!("{theme}:refs/heads/main")])?;
    refused(scene.pontoon("git sync", ""), "does not have theme/large")?;
    scene.cluster.until_serves("shop.localhost", "first")?;

    let url = format!("{}/info/lfs/objects/{digest}/{}", gitea.push_url("owner", "owner/theme"), content.len());
    ensure!(http::send(|client| client.put(url).body(content))?.0 == 200);
    scene.pontoon("git sync", "")?;
    scene.cluster.until_serves("shop.localhost", content)
}

#[test]
fn a_deploy_key_and_polling_outlast_the_leader_the_branch_and_the_forge() -> Result<()> {
    if !skip::gitea_or_skip("a deploy key") {
        return Ok(());
    }
    let mut scene = Scene::new(Options::process())?;
    let key = scene.folder.path().join("key");
    ensure!(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key).status()?.success());
    std::fs::write(&key, format!("\u{feff}{}", std::fs::read_to_string(&key)?.trim().replace('\n', "\r\n")))?;
    scene.push("live", "web/page", "second")?;
    let connect = format!(
        "git connect ssh://git@{}/owner/shop.git --branch live --dir web --poll 10s --deploy-key key",
        scene.gitea.ssh
    );
    refused(scene.pontoon(&connect, ""), "refuses the deploy key")?;
    refused(scene.pontoon(&format!("{connect}.pub"), ""), "without .pub")?;
    let public =
        json!({ "title": "key", "read_only": true, "key": std::fs::read_to_string(key.with_extension("pub"))? });
    scene.gitea.send("owner", "POST", &format!("{REPOSITORY}/keys"), &public)?;
    let printed = scene.pontoon(&connect, "")?;

    let secret = printed.split("with the secret ").nth(1).and_then(|rest| rest.lines().next()).context("a secret")?;
    let events = format!("{}/git/shop/events", scene.cluster.rest(scene.cluster.leader()?));
    let event = |secret: &str| http::send(|client| client.post(&events).header("X-Gitlab-Token", secret).body("{}"));
    ensure!(
        event("guessed")?.0 == 401
            && event(secret)?.1.contains("checking")
            && event(secret)?.1.contains("received before")
    );

    let leader = scene.cluster.leader()?;
    scene.cluster.controllers[leader].kill()?;
    scene.push("live", "web/page", "third")?;
    scene.cluster.until_serves("shop.localhost", "third")?;
    scene.git(&["push", "origin", ":live"])?;
    scene.cluster.until_problem("no longer has the branch live")?;
    scene.push("live", "README", "it is back")?;
    scene.pontoon("git sync", "")?;
    scene.gitea.kill()?;
    refused(scene.pontoon("git sync", ""), "cannot read ssh://")?;
    scene.gitea.forget_host_key()?;
    scene.gitea.restart()?;
    scene.cluster.until_problem("host key has changed")?;
    ensure!(scene.releases()? == 2);
    scene.pontoon("git connect --deploy-key key", "").map(drop)
}

#[test]
fn pull_requests_get_previews_and_outsiders_no_secrets() -> Result<()> {
    if !skip::gitea_or_skip("previews") {
        return Ok(());
    }
    let scene = Scene::new(Options::process())?;
    let (cluster, gitea) = (&scene.cluster, &scene.gitea);
    scene.pontoon("env set SECRET=production", "")?;
    scene.connect("--token-stdin --dir web")?;
    scene.pontoon("git previews on --public --limit 1 --env KEY=test", "")?;
    scene.until_status(&scene.pull("one", "web/page")?, "success", "Deployed")?;
    let again = scene.push("one", "web/page", "again")?;
    scene.until_comment(1, &format!("v2 (commit {again})"))?;
    scene.until_comment(1, "http://shop-pr-1.localhost")?;
    cluster.until_serves("shop-pr-1.localhost", "again key=test secret= ")?;

    scene.until_status(&scene.pull("docs", "README")?, "success", "No changes")?;
    scene.until_status(&scene.pull("three", "web/page")?, "pending", "another preview")?;
    scene.close(1)?;
    scene.until_comment(1, "was removed")?;
    cluster.until_serves("shop-pr-3.localhost", "three")?;
    scene.close(3)?;

    // Gitea lets a reader open a pull request without a fork, under any name.
    gitea.send("owner", "PUT", &format!("{REPOSITORY}/collaborators/outsider"), &json!({ "permission": "read" }))?;
    let as_outsider = |text: &str| {
        let commit = scene.commit("web/page", text)?;
        scene.git(&["push", &gitea.push_url("outsider", "owner/shop"), "HEAD:refs/for/main/one"])?;
        scene.until_status(&commit, "pending", "approve").map(|()| commit)
    };
    let reviewed = as_outsider("harmless")?;
    ensure!(cluster.get(0, "shop-pr-4.localhost", "/")?.0 == 404);
    refused(scene.pontoon(&format!("git approve 4 {reviewed:.7}"), ""), "whole id")?;
    scene.pontoon(&format!("git approve 4 {reviewed}"), "")?;
    as_outsider("harmful")?;
    refused(scene.pontoon(&format!("git approve 4 {reviewed}"), ""), "review that one")?;
    cluster.until_serves("shop-pr-4.localhost", "harmless key= secret= ")?;

    scene.pontoon("git previews off", "")?;
    scene.until_comment(4, "was removed")?;
    cluster.until_serves("shop.localhost", "first key= secret=production")
}

#[test]
fn a_compose_file_is_deployed_and_previewed_with_volumes_of_its_own() -> Result<()> {
    const COMPOSE: &str = r#"
services:
  site:
    image: pontoon/run-python-3.13:1
    command: sh -c 'echo "$$(cat /web/page) $$KEY" >>/data/index.html; exec python3 -m http.server 8000 -d /data'
    environment: ["KEY=${KEY:?}"]
    ports: ["8000:8000"]
    volumes: ["./web:/web:ro", "data:/data"]
volumes: { data: {} }
"#;
    if !skip::gitea_or_skip("connected compose files") || !skip::root_or_skip("connected compose files") {
        return Ok(());
    }
    let scene = Scene::new(Options::docker())?;
    let cluster = &scene.cluster;
    cluster.run(&["app", "remove", "shop", "--yes"])?.ok()?;
    cluster.run(&["project", "env", "set", "shop", "KEY=production"])?.ok()?;
    refused(scene.connect("--token-stdin"), "needs a compose file")?;
    scene.push("main", "compose.yaml", COMPOSE)?;
    let printed = scene.connect("--token-stdin")?;
    ensure!(printed.contains("shop-site: http://shop-site.localhost"), "{printed}");
    scene.until_status(&scene.push("main", "web/page", "second")?, "success", "Deployed")?;
    cluster.until_serves("shop-site.localhost", "first production\nsecond production")?;

    scene.pontoon("git previews on --public --env KEY=test", "")?;
    scene.until_status(&scene.pull("one", "web/page")?, "success", "Deployed")?;
    scene.until_comment(1, "http://shop-pr-1-site.localhost")?;
    ensure!(cluster.get(0, "shop-pr-1-site.localhost", "/")?.1 == "one test\n");
    scene.close(1)?;

    // A commit cannot take over an app of another project.
    cluster.run(&["app", "create", "shop-other"])?.ok()?;
    scene.git(&["reset", "--hard", "origin/main"])?;
    scene.until_status(
        &scene.push("main", "compose.yaml", &COMPOSE.replace("site:", "other:"))?,
        "failure",
        "Failed",
    )?;
    let status = cluster.run(&["status"])?.stdout;
    ensure!(status.contains("`pontoon git show --app shop` says why"), "{status}");
    cluster.until_serves("shop-site.localhost", "second production")
}

#[test]
fn a_preview_gets_a_fork_of_a_service_behind_a_password() -> Result<()> {
    if !skip::root_or_skip("forks for previews") || !skip::gitea_or_skip("forks for previews") {
        return Ok(());
    }
    let scene = Scene::new(Options::docker())?;
    let cluster = &scene.cluster;
    let sql = |service: &str, query: &str| cluster.run(&["db", "connect", service, "--", "-Atc", query])?.ok();
    scene.connect("--token-stdin --dir web")?;
    cluster.run(&["db", "create", "postgres", "db", "--attach", "shop"])?.ok()?;
    sql("db", "CREATE TABLE orders AS SELECT generate_series(1, 1000)")?;
    refused(scene.pontoon("git previews on --fork db", ""), "only for the project's members")?;
    refused(scene.pontoon("git previews on --fork db --public", ""), "do not make the previews public")?;
    let commit = scene.pull("one", "web/page")?;
    scene.pontoon("git previews on --fork db --user team", "open sesame")?;
    scene.until_status(&commit, "success", "Deployed")?;

    ensure!(cluster.get(0, "shop-pr-1.localhost", "/")?.0 == 401);
    let links = cluster.json(&["link", "list", "--app", "shop-pr-1"])?;
    ensure!(links["db"]["app"] == "shop-pr-1-db" && links["db"]["variable"] == "DATABASE_URL", "{links}");
    ensure!(
        sql("shop-pr-1-db", "DELETE FROM orders")?.contains("1000")
            && sql("db", "SELECT count(*) FROM orders")?.contains("1000")
    );
    scene.pontoon("git previews on --empty db --public", "")?;
    scene.cluster.until_serves("shop-pr-1.localhost", "one")?;
    ensure!(sql("shop-pr-1-db", "SELECT to_regclass('orders') IS NULL")?.trim() == "t");
    scene.close(1)?;
    until("the copy to be deleted", PATIENCE, || {
        let found = Command::new("find")
            .args(cluster.agent_data())
            .args(["-type", "f", "-path", "*/volumes/*shop-pr-1*"])
            .output()?;
        let volumes: Value = cluster.json(&["volume", "list"])?;
        ensure!(
            found.stdout.is_empty() && !volumes.to_string().contains("shop-pr-1"),
            "{volumes} {:.500}",
            String::from_utf8_lossy(&found.stdout)
        );
        Ok(())
    })
}
