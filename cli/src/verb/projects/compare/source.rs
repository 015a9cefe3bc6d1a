//! Compares where an app's code comes from: a folder, or a repository.

use std::path::Path;

use pontoon_api::dry_run::AppChange;
use pontoon_api::git_sync::ConnectGit;
use pontoon_api::manifest::Manifest;
use pontoon_model::git::GitSource;

use super::super::file::Repository;
use super::app::Pair;
use super::database::differs;
use super::{Action, Comparison, Phase};
use crate::manifest;

impl Comparison<'_> {
    /// Returns the pontoon.toml of its folder. An app that is live needs no folder.
    pub(super) fn source(&mut self, pair @ Pair { name, app, facts, .. }: Pair<'_>) -> Option<Manifest> {
        if app.source.is_some() && app.repository.is_some() {
            self.refuse(&["source"], "an app has either a source or a repository; remove one of them");
        } else if app.source.is_none() && app.manifest.is_some() {
            self.refuse(&["manifest"], "a manifest needs a source; for a repository, put it into that table");
        } else if !pair.gets_release() {
            self.plan.notes.push(format!("{name} does not run until you deploy it, or give it a source"));
        }
        let source = self.wanted.beside_file(app.source.as_ref()?);
        let named = app.manifest.as_ref().map(|path| self.wanted.beside_file(path));
        let manifest = match read_manifest(&source, named.as_deref()) {
            read if facts.is_live => return read.ok(),
            read => read.map_err(|why| self.refuse(&["source"], format!("{why:#}"))).ok()?,
        };
        let variables = manifest.secrets.keys().cloned().collect();
        let what = format!("deploy {}", source.display());
        self.change(&["source"], Phase::Deploys, what, Action::Deploy { source, manifest: named, variables });
        Some(manifest)
    }

    pub(super) fn repository(&mut self, Pair { app, now, facts, .. }: Pair<'_>) {
        let Some(wanted) = &app.repository else {
            if now.repository.is_some() && self.prunes("the repository") {
                self.change(&[], Phase::Removals, "disconnect the repository", AppChange::Disconnect);
            }
            return;
        };
        if wanted.url.starts_with("http") && wanted.url.split('/').nth(2).is_some_and(|host| host.contains('@')) {
            return self.refuse(&["repository", "url"], "take the login out of the URL, and name a secret as token");
        }
        let now = now.repository.as_ref().filter(|now| now.url == wanted.url);
        // The cluster never tells whether it has a login for a server without an API.
        let gets_token = now.is_none_or(|now| now.token.is_none() && !facts.is_live);
        let mut secret = |key, name: &Option<String>, is_needed| {
            name.as_ref().filter(|_| is_needed).and_then(|name| self.secret(&["repository", key], name))
        };
        let token = secret("token", &wanted.token, gets_token);
        let deploy_key = secret("deploy_key", &wanted.deploy_key, now.is_none());
        if token.is_none() && now.is_some_and(|now| !has_other_settings(wanted, now)) {
            if !facts.is_live || facts.has_failed_commit {
                let what = format!("deploy the newest commit of {}", wanted.url);
                self.change(&["repository"], Phase::Deploys, what, AppChange::Sync);
            }
            return;
        }
        let Repository { url, branch, dir, manifest, watch, tags, wait_for_ci, poll_seconds, forge_url, .. } =
            wanted.clone();
        let what = format!("connect {url}, and deploy its newest commit");
        let source = GitSource { branch, dir, manifest, watch, tags, wait_for_ci };
        let forge_url = forge_url.filter(|_| token.is_some());
        let request = ConnectGit { url, source, token, deploy_key, forge_url, controller_url: None, poll_seconds };
        self.change(&["repository"], Phase::Deploys, what, AppChange::Connect(request.into()));
    }
}

fn has_other_settings(wanted: &Repository, now: &Repository) -> bool {
    differs(&wanted.branch, &now.branch)
        || differs(&wanted.dir, &now.dir)
        || differs(&wanted.manifest, &now.manifest)
        || differs(&wanted.watch, &now.watch.clone().or(Some(Vec::new())))
        || differs(&wanted.tags, &now.tags.clone().or(Some(String::new())))
        || differs(&wanted.wait_for_ci, &now.wait_for_ci.or(Some(false)))
        || differs(&wanted.poll_seconds, &now.poll_seconds)
}

fn read_manifest(source: &Path, named: Option<&Path>) -> anyhow::Result<Manifest> {
    anyhow::ensure!(source.is_dir(), "{} is not a folder; correct the path", source.display());
    let path = named.map_or_else(|| source.join(manifest::FILE), Path::to_owned);
    match manifest::load_all(&path)? {
        None if named.is_some() => anyhow::bail!("there is no file {}; correct the path", path.display()),
        found => Ok(found.unwrap_or_default()),
    }
}
