//! `pontoon registry`: logins for registries with private images.

use anyhow::Context as _;
use clap::{Args, Subcommand};
use data_encoding::BASE64;
use pontoon_api::call;
use pontoon_model::BuildSpec;
use serde_json::{Value, json};

use crate::error::Usage;
use crate::session::{Session, app_of};
use crate::silent::read_secret;
use crate::verb::apps::env::{ChangeArgs, change_env};

/// As Docker calls its own registry in such settings.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Let the app's builds pull private images
    Login(LoginArgs),
}

#[derive(Debug, Args)]
#[command(
    after_help = "The login is stored in the app's variable DOCKER_AUTH_CONFIG, which the app can read, too. Use a read-only token."
)]
pub struct LoginArgs {
    /// Host name of the registry, e.g. registry.example.org or ghcr.io
    #[arg(default_value = "docker.io")]
    pub registry: String,
    /// User name at the registry
    #[arg(short, long, value_name = "NAME")]
    pub username: String,
    /// Read the password from standard input instead of asking for it
    #[arg(long)]
    pub password_stdin: bool,
    #[command(flatten)]
    pub change: ChangeArgs,
}

pub async fn run(session: &Session, Verb::Login(args): Verb) -> anyhow::Result<()> {
    let env = session.client.send(call::show_env(&app_of(&args.change.app)?)).await?;
    let before = env.get(BuildSpec::REGISTRY_LOGINS).map_or("{}", String::as_str);
    let password = read_secret("Password", args.password_stdin)?;
    let password = password.trim_end_matches(['\r', '\n']);
    if password.is_empty() {
        return Err(Usage("the password is empty".into()).into());
    }
    let after = with_login(before, &args.registry, &args.username, password)?;
    let set = [(BuildSpec::REGISTRY_LOGINS.to_owned(), after)].into();
    change_env(session, &args.change, set, Vec::new()).await
}

/// Adds a login to the settings `before`, which have the form of Docker's `config.json`.
fn with_login(before: &str, registry: &str, user: &str, password: &str) -> anyhow::Result<String> {
    let mut config: Value = serde_json::from_str(before)
        .with_context(|| format!("the variable {} is not valid JSON; remove it first", BuildSpec::REGISTRY_LOGINS))?;
    let host = registry.trim_start_matches("https://").trim_end_matches('/');
    let host = if matches!(host, "docker.io" | "index.docker.io" | "hub.docker.com") { DOCKER_HUB } else { host };
    config["auths"][host] = json!({ "auth": BASE64.encode(format!("{user}:{password}").as_bytes()) });
    Ok(config.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_added_in_dockers_form() {
        let one = with_login("{}", "https://ghcr.io/", "me", "a:b").unwrap();
        assert_eq!(one, r#"{"auths":{"ghcr.io":{"auth":"bWU6YTpi"}}}"#);
        let two: Value = serde_json::from_str(&with_login(&one, "docker.io", "me", "c").unwrap()).unwrap();
        assert_eq!(two["auths"].as_object().unwrap().keys().collect::<Vec<_>>(), ["ghcr.io", DOCKER_HUB]);
        assert!(with_login("no", "ghcr.io", "me", "c").is_err());
    }
}
