//! `pontoon git webhook`: the URL that deploys an app after each push to a repository on GitHub or elsewhere.

use std::net::IpAddr;

use anyhow::Context as _;
use clap::Args;
use pontoon_api::{CreateToken, call};
use pontoon_kit::network;
use pontoon_model::{AppName, Scope};
use reqwest::Url;

use crate::args::AppArg;
use crate::output;
use crate::session::{Session, app_of};

#[derive(Debug, Args)]
pub struct WebhookArgs {
    /// Deploy this branch [default: main or master]
    #[arg(long)]
    pub branch: Option<String>,
    #[command(flatten)]
    pub app: AppArg,
}

pub async fn create(session: &Session, args: &WebhookArgs) -> anyhow::Result<()> {
    let (client, app) = (&session.client, app_of(&args.app)?);
    let apps = super::deployed_apps(client, &app).await?;
    let controller = Url::parse(client.current_url())?;
    let request = CreateToken {
        name: Some(format!("webhook of {app}")),
        scopes: apps.into_iter().map(Scope::Deploy).collect(),
        ttl_seconds: None,
    };
    let made = client.send(call::create_token(&request)).await.context("cannot create a token for the webhook")?;
    let url = url(controller.clone(), &app, &made.token, args.branch.as_deref());
    let done = serde_json::json!({ "url": url.as_str(), "token": made.row.id });
    output::print(session.format, &done, |_| url.to_string())?;
    output::note(&format!(
        "add this URL as a webhook for pushes, in the repository's settings; it is shown only once. To disable it, run \
         `pontoon token remove {}`",
        made.row.id
    ));
    if let Some(hint) = hint(&controller, client.authorities().is_some()) {
        output::note(&hint);
    }
    Ok(())
}

fn url(mut url: Url, app: &AppName, token: &str, branch: Option<&str>) -> Url {
    // Only fails for URLs without a host.
    let _ = url.set_username("webhook").and_then(|()| url.set_password(Some(token)));
    url.set_path(&format!("/git/{app}/pull"));
    if let Some(branch) = branch {
        url.query_pairs_mut().append_pair("branch", branch);
    }
    url
}

/// What else the repository's host needs to use the URL.
fn hint(controller: &Url, has_own_authority: bool) -> Option<String> {
    let host = controller.host_str()?;
    let address: Option<IpAddr> = host.trim_matches(['[', ']']).parse().ok();
    if address.is_some_and(|address| !network::is_public(address)) {
        return Some(format!(
            "warning: {host} is a private address, which GitHub and others outside your network cannot reach; Gitea and Forgejo \
             need it in ALLOWED_HOST_LIST. `pontoon git connect` works without a webhook"
        ));
    }
    (controller.scheme() == "https" && has_own_authority).then(|| {
        "the controllers' certificate is signed by your cluster, so switch off the webhook's certificate check (\"SSL verification\"). Gitea and \
         Forgejo have only SKIP_TLS_VERIFY under [webhook] in their configuration"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_holds_the_token_and_the_branch() {
        let (app, controller) = ("shop".parse().unwrap(), Url::parse("https://203.0.113.5:7700").unwrap());
        let made = url(controller.clone(), &app, "pontoon_abc", Some("release/1 & 2"));
        assert_eq!(
            made.as_str(),
            "https://webhook:pontoon_abc@203.0.113.5:7700/git/shop/pull?branch=release%2F1+%26+2"
        );
        assert_eq!(url(controller, &app, "a", None).query(), None);
    }

    #[test]
    fn what_others_cannot_reach_or_trust_is_told() {
        let hint = |controller: &str, own| hint(&Url::parse(controller).unwrap(), own).unwrap_or_default();
        assert!(hint("https://10.0.0.5:7700", true).contains("private address"));
        assert!(hint("http://[::1]:7700", false).contains("private address"));
        assert!(hint("https://203.0.113.5:7700", true).contains("SSL verification"));
        assert_eq!(hint("https://pontoon.example.org", false), "");
    }
}
