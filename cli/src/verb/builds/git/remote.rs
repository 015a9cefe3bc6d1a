//! `pontoon git remote`: tells git how to reach the controllers. What it needs for that is set for their URL only.

use std::net::{IpAddr, ToSocketAddrs};
use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use pontoon_api::{ErrorCode, call};
use pontoon_kit::file;
use pontoon_model::{AppName, Digest};
use reqwest::Url;

use super::git;
use crate::args::AppArg;
use crate::client::tls::CONTROLLER;
use crate::context::Contexts;
use crate::error::Usage;
use crate::output;
use crate::session::{Session, app_of};

/// The first version of git that can be told the address of a host name.
const CAN_RESOLVE: (u32, u32) = (2, 37);
/// User name in the URL: any will do. In git's question for the password, it says what to type.
const USER: &str = "token";

#[derive(Debug, Args)]
pub struct RemoteArgs {
    /// Name of the remote
    #[arg(default_value = "pontoon")]
    pub name: String,
    #[command(flatten)]
    pub app: AppArg,
}

/// How git reaches the controllers.
#[derive(Debug, PartialEq, Eq)]
struct Route {
    scheme: String,
    /// Host and port.
    host: String,
    /// The addresses of a host name that no DNS has, for `http.curloptResolve`.
    resolve: Option<String>,
}

pub async fn add(session: &Session, args: &RemoteArgs) -> anyhow::Result<()> {
    let (client, app, name) = (&session.client, app_of(&args.app)?, &args.name);
    // Also shows which certificates the controllers have.
    super::deployed_apps(client, &app).await?;
    // At the dashboard's address, the controllers do not report their own.
    let urls = [vec![client.current_url().to_owned()], client.known_urls()].concat();
    let route = route(&urls, client.lacks_address())?;
    if let Ok(other) = git(&["config", "--local", "--get", &format!("remote.{name}.url")], "")
        && !other.contains(&format!("://{USER}@"))
    {
        let message =
            format!("the remote {name} already points to {other}; choose another name: `pontoon git remote NAME`");
        return Err(Usage(message).into());
    }
    let ca = client.authorities().filter(|_| route.scheme == "https").map(|ca| save_ca(&ca)).transpose()?;
    for (key, value) in settings(name, &app, &route, ca) {
        git(&["config", "--local", "--replace-all", &key, &value], "")?;
    }
    let url = url(&route, &app, true);
    // Without a helper this does nothing, and git will ask.
    git(&["credential", "approve"], &format!("url={url}\npassword={}\n\n", client.token()))?;

    if let Some(hint) = route.resolve.as_ref().and_then(|resolve| too_old(&git(&["version"], "").ok()?, resolve)) {
        output::note(&hint);
    }
    let branch = git(&["symbolic-ref", "--short", "HEAD"], "").unwrap_or_default();
    let folder = git(&["rev-parse", "--show-prefix"], "").unwrap_or_default();
    let source = match client.send(call::show_git(&app)).await {
        // For a push, compose files have no such settings.
        Ok(status) if status.compose => Default::default(),
        Err(error)
            if error.is_not_found() || matches!(error.code(), Some(ErrorCode::Invalid | ErrorCode::Forbidden)) =>
        {
            Default::default()
        }
        status => status?.source,
    };
    let pushed = source.branch.unwrap_or_else(|| refspec(&branch).to_string());
    let done = serde_json::json!({ "remote": name, "url": url });
    output::print(session.format, &done, |_| {
        format!("added the remote {name}: {url}\ndeploy with: git push {name} {pushed}")
    })?;
    if let Some(folder) = folder.strip_suffix('/').filter(|_| source.dir.is_none()) {
        output::note(&format!(
            "that deploys the whole repository; to deploy only this folder, run: pontoon git set --dir {} --app {app}",
            pontoon_kit::shell::quoted(folder)
        ));
    }
    if git(&["config", "--get-urlmatch", "credential.helper", &url], "").is_err() {
        output::note(
            "git will ask for an API token as the password; to make it remember the answer, see `git help credentials`",
        );
    }
    Ok(())
}

/// The way to the controllers at `urls`, the first of which has answered.
fn route(urls: &[String], lacks_address: bool) -> anyhow::Result<Route> {
    let urls: Vec<Url> = urls.iter().filter_map(|url| Url::parse(url).ok()).collect();
    let first = urls.first().context("the controller's URL is not valid")?;
    let (scheme, port) = (first.scheme().to_owned(), first.port_or_known_default().unwrap_or(443));
    if !lacks_address {
        return Ok(Route { scheme, host: format!("{}:{port}", first.host_str().unwrap_or_default()), resolve: None });
    }
    let mut addresses: Vec<String> = Vec::new();
    for url in urls.iter().filter(|url| url.port_or_known_default() == Some(port)) {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        for found in (host, port).to_socket_addrs().into_iter().flatten() {
            let address = match found.ip() {
                IpAddr::V4(ip) => ip.to_string(),
                IpAddr::V6(ip) => format!("[{ip}]"),
            };
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
    }
    let resolve = Some(format!("{CONTROLLER}:{port}:{}", addresses.join(",")));
    Ok(Route { scheme, host: format!("{CONTROLLER}:{port}"), resolve })
}

fn url(route: &Route, app: &AppName, with_user: bool) -> String {
    let user = if with_user { format!("{USER}@") } else { String::new() };
    format!("{}://{user}{}/git/{app}.git", route.scheme, route.host)
}

/// Git's settings for the remote.
fn settings(name: &str, app: &AppName, route: &Route, ca: Option<PathBuf>) -> Vec<(String, String)> {
    let url_only = url(route, app, false);
    let of_remote = |key: &str, value: String| (format!("remote.{name}.{key}"), value);
    let mut all = vec![
        of_remote("url", url(route, app, true)),
        // Where git notes what was pushed.
        of_remote("fetch", format!("+refs/heads/*:refs/remotes/{name}/*")),
        of_remote("skipFetchAll", "true".into()),
        // As this client, git sends the token to the controllers only.
        of_remote("proxy", String::new()),
        // Another app may have another token.
        (format!("credential.{url_only}.useHttpPath"), "true".into()),
    ];
    all.extend(ca.map(|path| (format!("http.{url_only}.sslCAInfo"), path.display().to_string())));
    all.extend(route.resolve.clone().map(|resolve| (format!("http.{url_only}.curloptResolve"), resolve)));
    all
}

/// Writes the authorities beside the contexts, as git wants a file, and repositories are moved.
fn save_ca(ca: &str) -> anyhow::Result<PathBuf> {
    let path = Contexts::default_path()?.with_file_name(format!("ca-{}.pem", Digest::of(ca.as_bytes()).short()));
    let written = path.parent().map_or(Ok(()), file::make_private_folder);
    written
        .and_then(|()| file::replace(&path, ca.as_bytes(), 0o644))
        .with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

/// What to do if this version of git cannot be told addresses.
fn too_old(version: &str, resolve: &str) -> Option<String> {
    let mut numbers = version.split_whitespace().nth(2)?.split('.').map_while(|number| number.parse::<u32>().ok());
    let found = (numbers.next()?, numbers.next()?);
    let address = resolve.rsplit_once(&format!(":{}:", resolve.split(':').nth(1)?))?.1.split(',').next()?;
    (found < CAN_RESOLVE).then(|| {
        format!(
            "warning: git {}.{} cannot find the controllers: update it to {}.{}, or add this line to /etc/hosts: {} {CONTROLLER}",
            found.0,
            found.1,
            CAN_RESOLVE.0,
            CAN_RESOLVE.1,
            address.trim_matches(['[', ']'])
        )
    })
}

/// What to push, as only main and master are deployed.
fn refspec(branch: &str) -> String {
    match branch {
        "main" | "master" => branch.to_owned(),
        "" => "HEAD:main".to_owned(),
        other => format!("{other}:main"),
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn shown(urls: &[&str], lacks_address: bool, ca: Option<PathBuf>) -> String {
        let urls: Vec<String> = urls.iter().map(ToString::to_string).collect();
        let settings = settings("pontoon", &"shop".parse().unwrap(), &route(&urls, lacks_address).unwrap(), ca);
        settings.into_iter().map(|(key, value)| format!("{key}={value}\n")).collect()
    }

    #[test]
    fn git_is_told_the_addresses_behind_the_name_in_the_clusters_certificates() {
        let urls =
            ["https://10.0.0.5:7700", "https://10.0.0.6:7700", "https://[fd00::2]:7700", "https://10.0.0.7:7701"];
        expect![[r#"
            remote.pontoon.url=https://token@controller.pontoon.internal:7700/git/shop.git
            remote.pontoon.fetch=+refs/heads/*:refs/remotes/pontoon/*
            remote.pontoon.skipFetchAll=true
            remote.pontoon.proxy=
            credential.https://controller.pontoon.internal:7700/git/shop.git.useHttpPath=true
            http.https://controller.pontoon.internal:7700/git/shop.git.sslCAInfo=/home/me/ca.pem
            http.https://controller.pontoon.internal:7700/git/shop.git.curloptResolve=controller.pontoon.internal:7700:10.0.0.5,10.0.0.6,[fd00::2]
        "#]]
        .assert_eq(&shown(&urls, true, Some("/home/me/ca.pem".into())));
        let own = shown(&["https://pontoon.example.org"], false, None);
        assert!(
            own.contains("https://token@pontoon.example.org:443/git/shop.git") && !own.contains("Resolve"),
            "{own}"
        );
    }

    #[test]
    fn an_old_git_needs_a_line_in_the_hosts_file() {
        let hint = |version: &str, address: &str| too_old(version, &format!("{CONTROLLER}:7700:{address}"));
        let old = hint("git version 2.34.1", "10.0.0.5,10.0.0.6").unwrap();
        assert!(
            old.contains("git 2.34 cannot") && old.ends_with("/etc/hosts: 10.0.0.5 controller.pontoon.internal"),
            "{old}"
        );
        assert!(hint("git version 1.8", "[fd00::2]").unwrap().contains("hosts: fd00::2 "));
        assert_eq!(hint("git version 2.39.5 (Apple Git-154)", "10.0.0.5"), None);
    }
}
