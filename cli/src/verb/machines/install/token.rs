//! `pontoon machine token`: one string with all that `pontoon setup --join` needs.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, IsTerminal};
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Args;
use data_encoding::BASE64URL_NOPAD;
use pontoon_api::machines::trust::CreateJoinToken;
use pontoon_api::states::ControllerRole;
use pontoon_api::{Controller, CreateToken, call};
use pontoon_kit::pki::JoinText;
use pontoon_model::{Digest, MachineRole, Scope, SiteName};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::layout::Layout;
use super::{DEFAULT_SITE, Roles, listed};
use crate::args::{Format, parse_duration};
use crate::client::Client;
use crate::output;
use crate::session::Session;

const PREFIX: &str = "pontoon_setup_";
/// Of tokens that are created right before they are used.
pub(super) const TOKEN_LIFE: Duration = Duration::from_secs(15 * 60);

#[derive(Debug, Args)]
pub struct TokenArgs {
    /// Site of the machine; a site is a failure domain, such as a data centre
    #[arg(long, default_value = DEFAULT_SITE)]
    site: SiteName,
    /// Roles of the machine, separated by commas: controller, agent, balancer [default: those that the cluster needs]
    #[arg(long, value_name = "ROLES", value_delimiter = ',')]
    roles: Vec<MachineRole>,
    /// How long the token is valid
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    ttl: Duration,
}

/// Lets one machine join with several roles. Its text is JSON in base64url.
#[derive(Serialize, Deserialize)]
pub(super) struct SetupToken {
    pub(super) site: SiteName,
    /// The gRPC addresses of the controllers.
    pub(super) grpc: Vec<String>,
    /// Fingerprint of the authority that signs.
    pub(super) authority: Digest,
    /// The secret of a join token for each role.
    pub(super) secrets: BTreeMap<MachineRole, String>,
    /// Absent if `machine add` waits for the roles itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) api: Option<ReadAccess>,
}

/// Lets the machine see whether its roles are up.
#[derive(Serialize, Deserialize)]
pub(super) struct ReadAccess {
    pub(super) urls: Vec<String>,
    /// With the scope `read`.
    pub(super) token: String,
}

impl SetupToken {
    /// Creates a join token for each role.
    pub(super) async fn create(
        client: &Client,
        grpc: Vec<String>,
        site: &SiteName,
        roles: &Roles,
        ttl: Duration,
    ) -> anyhow::Result<Self> {
        let (mut secrets, mut authority) = (BTreeMap::new(), None);
        for &role in roles {
            let request = CreateJoinToken { role, site: Some(site.clone()), ttl_s: Some(ttl.as_secs()), uses: None };
            let text = client.send(call::create_join_token(&request)).await?.token.unwrap_or_default();
            let token: JoinText = text.parse().map_err(anyhow::Error::msg)?;
            authority = Some(Digest(token.authority.0));
            secrets.insert(role, token.secret);
        }
        let authority = authority.context("a machine needs at least one role")?;
        Ok(Self { site: site.clone(), grpc, authority, secrets, api: None })
    }
}

impl fmt::Display for SetupToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let json = serde_json::to_vec(self).map_err(|_| fmt::Error)?;
        write!(f, "{PREFIX}{}", BASE64URL_NOPAD.encode(&json))
    }
}

impl FromStr for SetupToken {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Do not repeat the text: it may be most of a real token.
        let encoded = text.trim().strip_prefix(PREFIX).ok_or_else(|| {
            format!("this is not a setup token; `pontoon machine token` creates one, which begins with {PREFIX}")
        })?;
        let json = BASE64URL_NOPAD.decode(encoded.as_bytes()).ok();
        let token = json.and_then(|json| serde_json::from_slice::<Self>(&json).ok());
        let token = token.filter(|token| !token.secrets.is_empty());
        token.ok_or_else(|| "the setup token is incomplete or damaged; copy it again, as one line".to_owned())
    }
}

/// The controllers that a new machine can join through, the leader first.
pub(super) async fn contacts(client: &Client) -> anyhow::Result<Vec<Controller>> {
    let mut controllers = client.send(call::list_controllers()).await?;
    let is_local = |grpc: &str| grpc.parse::<std::net::SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
    controllers.retain(|one| one.role != ControllerRole::Removed && !is_local(&one.grpc));
    controllers.sort_by_key(|one| (!one.reachable, one.role != ControllerRole::Leader));
    ensure!(
        !controllers.is_empty(),
        "no other machine can join the current cluster, because it listens only on loopback, as `pontoon dev` does: select \
         another with `pontoon context use`, or create one with `pontoon machine add --new-cluster`"
    );
    Ok(controllers)
}

pub(super) async fn run(session: &Session, args: &TokenArgs) -> anyhow::Result<()> {
    let (client, site) = (&session.client, &args.site);
    let controllers = contacts(client).await?;
    let roles = match args.roles.is_empty() {
        true => Layout::fetch(client).await?.without_ssh().roles(site),
        false => args.roles.iter().copied().collect(),
    };
    let grpc = controllers.iter().map(|one| one.grpc.clone()).collect();
    let token = SetupToken::create(client, grpc, site, &roles, args.ttl).await?;
    let (name, ttl_seconds) = (Some("pontoon setup".to_owned()), Some(args.ttl.as_secs()));
    let read =
        client.send(call::create_token(&CreateToken { name, scopes: [Scope::Read].into(), ttl_seconds })).await?;
    let scheme = if client.current_url().starts_with("https:") { "https" } else { "http" };
    let urls = controllers.iter().map(|one| format!("{scheme}://{}", one.rest)).collect();
    let token = SetupToken { api: Some(ReadAccess { urls, token: read.token }), ..token }.to_string();
    if session.format == Format::Table {
        output::note(&format!(
            "this token lets one machine join site {site} as {}, for {}; it is shown only once. On that machine, run `sudo \
             pontoon setup --join -` and paste it:{}",
            listed(&roles, ", "),
            output::exactly(args.ttl),
            if io::stdout().is_terminal() { "\n" } else { "" }
        ));
    }
    Ok(output::print(session.format, &json!({ "token": token, "site": site, "roles": roles }), |_| token.clone())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_back_and_a_damaged_one_is_not_repeated() {
        let text = SetupToken {
            site: "home".parse().unwrap(),
            grpc: vec!["10.0.0.5:7710".into()],
            authority: Digest([7; 32]),
            secrets: [(MachineRole::Agent, "a".repeat(32))].into(),
            api: None,
        }
        .to_string();
        assert_eq!(format!(" {text}\n").parse::<SetupToken>().unwrap().to_string(), text);
        for (bad, why) in
            [(&text[..text.len() - 4], "incomplete"), (&text[1..], "not a setup token"), ("", "not a setup")]
        {
            let error = bad.parse::<SetupToken>().err().unwrap();
            assert!(error.contains(why) && !error.contains(&text[20..40]), "{error}");
        }
    }
}
