//! `pontoon login` and `pontoon logout`: check a cluster's address and token, and save or remove them as a context.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::Args;
use pontoon_api::{Token, call};
use pontoon_model::{Digest, Scope};

use crate::args::Format;
use crate::client::{Client, ClientError, tls};
use crate::context::{self, Context, Contexts, split_urls, variables_set};
use crate::error::Usage;
use crate::output;
use crate::silent::read_secret;

#[derive(Debug, Args)]
pub struct LoginArgs {
    /// The dashboard's address, or the REST URL of a controller, e.g. https://10.0.0.5:7700; separate several with commas
    #[arg(value_name = "URL")]
    pub url: String,
    /// Read the token from standard input instead of asking for it
    #[arg(long)]
    pub token_stdin: bool,
    /// Sign in with your account, in a browser on this or another machine [default at the dashboard's address]
    #[arg(long, conflicts_with = "token_stdin")]
    pub browser: bool,
    /// Name for the context, like --context [default: the controller's address]
    #[arg(long, value_name = "CONTEXT")]
    pub name: Option<String>,
    /// PEM file with the cluster's CA certificate, for HTTPS
    #[arg(long, value_name = "FILE", conflicts_with = "fingerprint")]
    pub ca: Option<PathBuf>,
    /// SHA-256 fingerprint of the cluster's CA; its certificate is then fetched from the controller
    #[arg(long, value_name = "SHA256", value_parser = tls::parse_fingerprint)]
    pub fingerprint: Option<Digest>,
    /// Allow an http:// URL of another machine, to which the token is sent unencrypted
    #[arg(long)]
    pub plain_http: bool,
}

/// Checks the token with the cluster and saves the context.
pub async fn run(args: LoginArgs, global: Option<&str>, format: Format) -> anyhow::Result<()> {
    let urls = split_urls(&args.url);
    if let Some(bare) = urls.iter().find(|url| !url.starts_with("http://") && !url.starts_with("https://")) {
        let host = bare.split_once("://").map_or(bare.as_str(), |(_, host)| host);
        return Err(Usage(format!("{bare} has neither https:// nor http://; write for example https://{host}")).into());
    }
    let parsed = |url: &String| reqwest::Url::parse(url).ok().filter(reqwest::Url::has_host);
    if urls.is_empty() || urls.iter().any(|url| parsed(url).is_none()) {
        return Err(Usage(format!("{:?} is not a URL; write for example https://10.0.0.5:7700", args.url)).into());
    }
    let is_exposed = |url: &reqwest::Url| url.scheme() == "http" && !is_loopback(url);
    if let Some(url) = urls.iter().filter_map(parsed).find(is_exposed).filter(|_| !args.plain_http) {
        let message = format!("{url} would get the token unencrypted; write https://, or add --plain-http");
        return Err(Usage(message).into());
    }
    let first = urls.first().and_then(parsed);
    let host = first.as_ref().and_then(reqwest::Url::host_str).unwrap_or_default();
    let given_name = match (args.name.as_deref(), global) {
        (Some(name), Some(other)) if name != other => {
            return Err(Usage(format!("--name {name} and --context {other} conflict; give only one")).into());
        }
        (name, global) => name.or(global),
    };
    let name = given_name.map_or_else(|| host.trim_matches(['[', ']']).replace(':', "-"), str::to_owned);
    context::check_name(&name).map_err(|error| Usage(error.to_string()))?;
    let path = Contexts::default_path()?;
    let mut contexts = Contexts::load(&path)?;
    let ca = match (&args.ca, &args.fingerprint) {
        (Some(file), _) => Some(context::read_ca(file)?),
        (None, Some(fingerprint)) => {
            let first = first.as_ref().context("no URL was given")?;
            Some(tls::fetch_authority(first, *fingerprint).await?)
        }
        (None, None) => contexts.find(&name).and_then(|known| known.ca.clone()),
    };
    // The context exists and belongs to another cluster: do not replace its token. After a restore or a move, the same cluster has
    // other URLs, and shows it by its authority.
    let is_proven = args.ca.is_some() || args.fingerprint.is_some();
    if let Some(known) = contexts.find(&name)
        && known.url.iter().all(|url| !urls.contains(url))
        && !(is_proven && known.ca == ca)
    {
        let known = known.url.join(", ");
        let message =
            format!("context {name} already exists, for {known}; choose another name with --name, or remove it first");
        return Err(Usage(message).into());
    }
    let mut context = Context { url: urls, token: String::new(), ca, known: Vec::new() };
    context.token = get_token(&args, &context).await?;
    let client = Client::new(&context)?;
    let token = client.send(call::show_own_token()).await?;
    context.ca = client.new_ca().or(context.ca);
    context.known = client.known_urls();
    contexts.put(&name, context);
    contexts.save(&path)?;
    let set = variables_set();
    if !set.is_empty() {
        let set = set.join(" and ");
        output::note(&format!(
            "warning: environment variables take precedence over every context; unset {set} to use this one"
        ));
    }
    Ok(output::print(format, &token, |token| done(&name, token))?)
}

async fn get_token(args: &LoginArgs, context: &Context) -> anyhow::Result<String> {
    // Only a host name can be the dashboard's address.
    let has_name =
        |url: &String| reqwest::Url::parse(url).is_ok_and(|url| url.scheme() == "https" && url.domain().is_some());
    if context.ca.is_none() && context.url.iter().any(|url| url.starts_with("https://") && !has_name(url)) {
        return Err(ClientError::NoAuthority.into());
    }
    if args.browser || (!args.token_stdin && context.url.iter().any(has_name)) {
        let client = Client::new(context)?;
        match client.send(call::show_sign_in_methods()).await {
            Ok(methods) if args.browser || methods.url.as_deref() == Some(client.current_url()) => {
                return super::browser::sign_in(&client, methods).await;
            }
            Ok(_) => {}
            Err(error) if error.code().is_none() => return Err(error.into()),
            Err(_) => anyhow::ensure!(!args.browser, "this cluster is too old for accounts; log in with a token"),
        }
    }
    non_empty(&read_secret("Token", args.token_stdin)?)
}

fn done(name: &str, token: &Token) -> String {
    if let Some(user) = &token.user {
        return format!("logged in: context {name} as {user}");
    }
    let scopes = token.scopes.iter().map(Scope::to_string).collect::<Vec<_>>().join(" ");
    format!("logged in: context {name} with token {} ({}), scope {scopes}", token.id, token.name)
}

fn is_loopback(url: &reqwest::Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
}

fn non_empty(text: &str) -> anyhow::Result<String> {
    match text.trim() {
        "" => {
            Err(Usage("the token is empty; create one with `pontoon token create`, and pipe or type it in".into())
                .into())
        }
        token => Ok(token.to_owned()),
    }
}

#[derive(Debug, Args)]
pub struct LogoutArgs {
    /// Context to remove [default: the current one]
    #[arg(value_name = "CONTEXT")]
    pub name: Option<String>,
}

/// Removes a context, and ends its session if it has one. A token stays valid until `pontoon token remove`.
pub async fn logout(args: LogoutArgs, global: Option<&str>, format: Format) -> anyhow::Result<()> {
    let path = Contexts::default_path()?;
    let mut contexts = Contexts::load(&path)?;
    let name = args.name.as_deref().or(global).or(contexts.current()).map(str::to_owned);
    let name = name.ok_or_else(|| Usage("no context is selected; name the one to remove".into()))?;
    let context = contexts.remove(&name)?;
    contexts.save(&path)?;
    let ending = async {
        let client = Client::new(&context).ok()?;
        client.send(call::show_own_token()).await.ok()?.user?;
        client.send(call::sign_out()).await.ok()
    };
    // The cluster may no longer exist.
    let has_ended =
        tokio::time::timeout(std::time::Duration::from_secs(2), ending).await.is_ok_and(|ended| ended.is_some());
    let value = serde_json::json!({ "context": name });
    Ok(output::print(format, &value, |_| {
        let token =
            if has_ended { "its session has ended" } else { "its token stays valid until `pontoon token remove`" };
        format!("removed context {name}; {token}")
    })?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_loopback() {
        for (url, loopback) in [
            ("http://127.0.0.1:7700", true),
            ("http://[::1]:7700", true),
            ("http://localhost", true),
            ("http://10.0.0.5", false),
            ("http://localhost.example.org", false),
        ] {
            assert_eq!(is_loopback(&reqwest::Url::parse(url).unwrap()), loopback, "{url}");
        }
    }
}
