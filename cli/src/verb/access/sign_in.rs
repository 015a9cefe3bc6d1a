//! `pontoon sign-in`: single sign-on, and what signing in requires.

use clap::{Args, Subcommand};
use pontoon_api::accounts::sign_in::{ChangeSignIn, ConnectProvider, IdentityProvider, SignInSettings};
use pontoon_api::call;
use pontoon_model::accounts::{ProviderKind, Roles};

use super::user::RolesArgs;
use crate::args::Switch;
use crate::output::{self, or_none, pairs};
use crate::session::Session;
use crate::silent::read_secret;

const GITHUB: &str = "https://github.com";

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show the identity provider, its groups, and the redirect URL to register there
    Show,
    /// Let people sign in through an OpenID Connect provider or GitHub
    Connect(ConnectArgs),
    /// Turn single sign-on off, and end the sessions that came from it
    Disconnect,
    /// Set all roles of a group; its people need no invitation
    Group {
        /// Name at the provider; for GitHub, ORGANIZATION or ORGANIZATION/TEAM
        name: String,
        #[command(flatten)]
        roles: RolesArgs,
        /// Take all its roles away
        #[arg(long, conflicts_with_all = ["roles", "admin"], required_unless_present_any = ["roles", "admin"])]
        none: bool,
    },
    /// Require single sign-on or a second factor of every person
    Require {
        /// Passwords stop working
        #[arg(long, required_unless_present = "totp")]
        sso: Option<Switch>,
        /// People without a second factor can do nothing but set one up
        #[arg(long)]
        totp: Option<Switch>,
    },
    /// Let the dashboard, the API and git answer only some addresses, and the controllers' own machines
    Allowlist(crate::args::Allowlist),
}

#[derive(Debug, Args)]
pub struct ConnectArgs {
    #[arg(help = "Issuer URL of the provider, or https://github.com")]
    url: String,
    /// Id of the client that you have registered there
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// Read the client's secret from standard input instead of asking for it
    #[arg(long)]
    secret_stdin: bool,
    /// The URL is a GitHub Enterprise Server
    #[arg(long, conflicts_with_all = ["groups_claim", "trust_emails", "scopes"])]
    github: bool,
    /// Claim that lists a person's groups [default: groups]
    #[arg(long, value_name = "NAME")]
    groups_claim: Option<String>,
    /// Accept addresses that the provider has not verified; only if people cannot choose theirs
    #[arg(long)]
    trust_emails: bool,
    /// Scopes to request besides openid and email, separated by commas [default: profile and groups, if offered]
    #[arg(long, value_name = "SCOPES", value_delimiter = ',')]
    scopes: Option<Vec<String>>,
}

pub(super) async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (client, nothing) = (&session.client, ChangeSignIn::default());
    match verb {
        Verb::Show => {}
        Verb::Connect(ConnectArgs { url, client_id, secret_stdin, github, groups_claim, trust_emails, scopes }) => {
            let kind =
                if github || url.trim_end_matches('/') == GITHUB { ProviderKind::Github } else { ProviderKind::Oidc };
            let provider = IdentityProvider { kind, url, client_id, groups_claim, trust_emails, scopes };
            client
                .send(call::connect_provider(&ConnectProvider {
                    provider,
                    client_secret: read_secret("Secret", secret_stdin)?,
                }))
                .await?;
            output::note(
                "saved; the provider checks the client's id, secret and redirect URL only at a sign-in, so try one now",
            );
        }
        Verb::Disconnect => {
            let done = "single sign-on is off; people who have no password need `pontoon user reset`";
            return session.change(call::disconnect_provider(), done.into()).await;
        }
        Verb::Group { name, roles, .. } => {
            let change = ChangeSignIn { groups: [(name, Roles::from(roles))].into(), ..nothing };
            client.send(call::change_sign_in(&change)).await?.notes.iter().for_each(|note| output::note(note));
        }
        Verb::Allowlist(list) => {
            client.send(call::change_sign_in(&ChangeSignIn { allow_from: Some(list.addresses), ..nothing })).await?;
        }
        Verb::Require { sso, totp } => {
            let (require_sso, require_totp) = (sso.map(bool::from), totp.map(bool::from));
            let required = [(require_sso, "single sign-on"), (require_totp, "a second factor")];
            let lines = required.iter().filter_map(|(is_on, what)| match (*is_on)? {
                true => Some(format!(
                    "{what} is required; sessions and personal tokens of people without it give no access"
                )),
                false => Some(format!("{what} is not required")),
            });
            let change = call::change_sign_in(&ChangeSignIn { require_sso, require_totp, ..nothing });
            return session.change(change, Vec::from_iter(lines).join("\n")).await;
        }
    }
    Ok(output::print(session.format, &client.send(call::show_sign_in_settings()).await?, show)?)
}

fn show(settings: &SignInSettings) -> String {
    let required = |is_required| if is_required { "required" } else { "optional" }.to_owned();
    let facts = [
        (
            "provider",
            or_none(
                settings.provider.as_ref().map(|provider| format!("{}, client {}", provider.url, provider.client_id)),
            ),
        ),
        ("redirect URL", settings.redirect_url.clone().unwrap_or("none before `pontoon dashboard on`".into())),
        ("single sign-on", required(settings.require_sso)),
        ("second factor", required(settings.require_totp)),
        ("allowlist", crate::args::Allowlist::text(&settings.allow_from)),
    ];
    pairs(facts.into_iter().chain(settings.groups.iter().map(|(name, roles)| ("group", format!("{name}: {roles}")))))
}
