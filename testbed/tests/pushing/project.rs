//! Compose files in git: pushed, and with a build context in another repository.

use anyhow::{Context, Result, ensure};
use pontoon_testbed::{Cluster, Options, app, skip};

use super::{CONFIG, Repository, serve_repositories};

const COMPOSE: &str = r#"
services:
  site:
    build: "${PAGES}/pages.git#main:site"
    ports: ["8000:8000"]
    volumes: ["./news:/pages/news:ro"]
"#;
const DOCKERFILE: &str =
    "FROM pontoon/run-python-3.13:1\nCOPY index.html /pages/\nCMD python3 -m http.server 8000 -d /pages\n";

#[test]
fn a_pushed_compose_file_is_deployed_with_the_repository_that_it_builds_from() -> Result<()> {
    if !skip::root_or_skip("pushed compose files") {
        return Ok(());
    }
    let (mut cluster, place) = (Cluster::start(Options::docker())?, tempfile::tempdir()?);
    cluster.configure_controllers("source_networks = [\"127.0.0.1\"]")?;
    let (cluster, home) = (&cluster, place.path());
    std::fs::write(home.join(".gitconfig"), CONFIG)?;
    let source = &app::write(home, "pages", &[("site/Dockerfile", DOCKERFILE), ("site/index.html", "from git")])?;
    let pages = Repository { cluster, home, source };
    pages.git(&["init", "--quiet"])?;
    pages.commit("first")?;
    pages.git(&["clone", "--quiet", "--bare", ".", "../pages.git"])?;
    let (_server, url) = serve_repositories(home)?;

    let source = &app::write(home, "wiki", &[("compose.yaml", COMPOSE), ("news/index.html", "old news")])?;
    let wiki = Repository { cluster, home, source };
    cluster.run(&["project", "env", "set", "wiki", &format!("PAGES={url}")])?.ok()?;
    cluster.run_in(Some(source), &["deploy", "compose.yaml"])?.ok()?;
    cluster.until_serves("wiki-site.localhost", "from git")?;

    let token = cluster.json(&["token", "create", "--scope", "deploy:wiki-site"])?;
    let password = format!("://any:{}@", token["token"].as_str().context("no token")?);
    let remote = format!("{}/git/wiki.git", cluster.rest(0).replace("://", &password));
    let push = |file: &str, text: &str| {
        std::fs::write(source.join(file), text)?;
        wiki.commit(file)?;
        wiki.git(&["push", &remote, "main"])
    };
    let news = || anyhow::Ok(cluster.get(0, "wiki-site.localhost", "/news/")?.1);
    wiki.git(&["init", "--quiet"])?;
    let (is_ok, printed) = push("news/index.html", "fresh news")?;
    ensure!(is_ok && printed.contains("site is deployed") && news()? == "fresh news", "{printed}");
    let (is_ok, printed) = push("compose.yaml", &COMPOSE.replace("#main", "#gone"))?;
    ensure!(!is_ok && printed.contains("cannot fetch") && news()? == "fresh news", "{printed}");
    Ok(())
}
