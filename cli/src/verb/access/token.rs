//! `pontoon token`: API tokens, and join tokens, with which machines join the cluster.

use std::io::{self, IsTerminal};
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use clap::{Args, Subcommand};
use pontoon_api::machines::trust::{CreateJoinToken, JoinToken};
use pontoon_api::states::ControllerRole;
use pontoon_api::{Controller, CreateToken, CreatedToken, Token, call};
use pontoon_kit::clock;
use pontoon_model::{self as model, ApiToken, MachineRole, Scope, SiteName, TokenId};

use crate::args::{Format, parse_duration};
use crate::error::Usage;
use crate::output::{self, age, exactly, short, table};
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create a token and print it; it cannot be shown again
    Create(CreateArgs),
    /// List the API tokens, or the join tokens, without their secrets
    List {
        /// List the join tokens
        #[arg(long)]
        join: bool,
    },
    /// Revoke a token
    Remove {
        /// Id of the token, as in `pontoon token list`
        id: AnyId,
    },
}

/// The id of an API token or a join token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AnyId {
    /// For example `t7`.
    Api(TokenId),
    /// Twelve hexadecimal digits.
    Join(String),
}

impl FromStr for AnyId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(id) = text.parse() {
            return Ok(Self::Api(id));
        }
        match text.len() == 12 && text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            true => Ok(Self::Join(text.to_owned())),
            false => {
                Err("it is not a token id; `pontoon token list` and `pontoon token list --join` show them".to_owned())
            }
        }
    }
}

/// Arguments of `token create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Create an API token with this scope: admin, read, deploy:APP, deploy-only:APP (no variables, terminals or data), or
    /// project:NAME:read, :deploy-only or :deploy; can be repeated
    #[arg(long = "scope", value_name = "SCOPE", required_unless_present = "role", conflicts_with_all = ["role", "site", "uses"])]
    pub scopes: Vec<Scope>,
    /// Create a join token for machines of this role: controller, agent or balancer
    #[arg(long, value_name = "ROLE")]
    pub role: Option<MachineRole>,
    /// Accept the join token only for machines of this site
    #[arg(long, requires = "role")]
    pub site: Option<SiteName>,
    /// Number of machines that can join with the token [default: 1]
    #[arg(long, requires = "role", value_parser = clap::value_parser!(u32).range(1..))]
    pub uses: Option<u32>,
    /// How long the token is valid, e.g. 30d or 12h [default: until revoked; 1d for a join token]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub ttl: Option<Duration>,
    /// Name of the API token, to recognize it in lists
    #[arg(long, conflicts_with = "role")]
    pub name: Option<String>,
}

impl CreateArgs {
    fn check_ttl(&self) -> Result<(), Usage> {
        let longest = if self.role.is_some() { model::JoinToken::LONGEST_LIFE } else { ApiToken::LONGEST_LIFE };
        match self.ttl {
            Some(ttl) if ttl.is_zero() || ttl > longest => Err(Usage(format!(
                "--ttl must be more than zero and at most {}d for such a token; write for example 12h or 30d",
                longest.as_secs() / 86_400
            ))),
            _ => Ok(()),
        }
    }
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    if let Verb::Create(args) = &verb {
        args.check_ttl()?;
    }
    match verb {
        Verb::Create(CreateArgs { role: Some(role), site, uses, ttl, .. }) => {
            let ttl_s = ttl.map(|ttl| ttl.as_secs());
            create_join_token(session, &CreateJoinToken { role, site, ttl_s, uses }).await
        }
        Verb::Create(args) => create(session, args).await,
        Verb::List { join: true } => {
            Ok(output::print(session.format, &session.client.send(call::list_join_tokens()).await?, |all| {
                list_join_tokens(all)
            })?)
        }
        Verb::List { join: false } => {
            Ok(output::print(session.format, &session.client.send(call::list_tokens()).await?, |all| list(all))?)
        }
        Verb::Remove { id } => {
            let (changed, done) = match id {
                AnyId::Api(id) => {
                    // Ask first: once revoked, the token cannot be used to ask for its own id.
                    let own = session.client.send(call::show_own_token()).await?.id == id;
                    (session.client.send(call::revoke_token(id)).await?, revoked_message(id, own))
                }
                AnyId::Join(id) => (
                    session.client.send(call::revoke_join_token(&id)).await?,
                    format!(
                        "join token {id} is revoked; machines that have joined with it stay in the cluster: `pontoon machine list` lists \
                         them, `pontoon machine revoke ROLE NAME` removes one"
                    ),
                ),
            };
            Ok(output::print(session.format, &changed, |_| done.clone())?)
        }
    }
}

fn revoked_message(id: TokenId, own: bool) -> String {
    let next =
        if own { "; this client was using it: log in with another token, using `pontoon login URL`" } else { "" };
    format!("token {id} is revoked{next}")
}

async fn create(session: &Session, args: CreateArgs) -> anyhow::Result<()> {
    let ttl_seconds = args.ttl.map(|ttl| ttl.as_secs());
    let request = CreateToken { name: args.name, scopes: args.scopes.into_iter().collect(), ttl_seconds };
    let made = session.client.send(call::create_token(&request)).await?;
    if session.format == Format::Table {
        // On stderr, so that stdout has only the token.
        output::note(&describe(&made));
    }
    Ok(output::print(session.format, &made, |made| made.token.clone())?)
}

async fn create_join_token(session: &Session, request: &CreateJoinToken) -> anyhow::Result<()> {
    let made = session.client.send(call::create_join_token(request)).await?;
    if session.format == Format::Table {
        // Not fatal: the token exists already, and must be printed even without an address.
        let controllers = session.client.send(call::list_controllers()).await.unwrap_or_default();
        // If stdout is a pipe, keep the token out of stderr, which may be logged.
        let shown = made.token.as_deref().filter(|_| io::stdout().is_terminal());
        output::note(&describe_join_token(&made, best_controller(&controllers), shown));
    }
    Ok(output::print(session.format, &made, |made| made.token.clone().unwrap_or_default())?)
}

/// The gRPC address of the best controller to join through: reachable, not on loopback, if possible the leader.
fn best_controller(controllers: &[Controller]) -> Option<&str> {
    let is_loopback = |grpc: &str| grpc.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
    let rank = |one: &&Controller| {
        (
            one.role != ControllerRole::Removed,
            one.reachable,
            !is_loopback(&one.grpc),
            one.role == ControllerRole::Leader,
        )
    };
    controllers.iter().max_by_key(rank).map(|one| one.grpc.as_str())
}

fn describe_join_token(made: &JoinToken, address: Option<&str>, token: Option<&str>) -> String {
    // Without it, all machines would be in one site.
    let site = made.site.as_ref().map_or("SITE", |site| site.as_str());
    let role = made.role;
    let placeholder = match (address, token) {
        (Some(_), Some(_)) => "",
        (Some(_), None) => " (TOKEN is the token printed here; PONTOON_JOIN_TOKEN can hold it too)",
        (None, _) => " (ADDR is an address that `pontoon controller list` shows as GRPC)",
    };
    format!(
        "token {} lets {} join as {role}, for {}; it is shown only once. On that machine, run{placeholder}:\n\n    \
         pontoon {role} join {} --token {} --site {site}\n",
        made.id,
        if made.uses_left == 1 { "one machine".to_owned() } else { format!("{} machines", made.uses_left) },
        life(made.made_at, made.expires_at),
        address.unwrap_or("ADDR"),
        token.unwrap_or("TOKEN"),
    )
}

/// The whole lifetime, not what is left of it: that is a little less already, and `1d` would be shown as `23h`.
fn life(made_at: u64, expires_at: u64) -> String {
    exactly(Duration::from_millis(expires_at.saturating_sub(made_at)))
}

fn list_join_tokens(tokens: &[JoinToken]) -> String {
    let row = |token: &JoinToken| {
        let left = token.expires_at.checked_sub(clock::unix_millis()).map(|left| short(Duration::from_millis(left)));
        let end = left.map_or_else(|| "expired".to_owned(), |left| format!("expires in {left}"));
        let site = output::or_none(token.site.as_ref());
        [token.id.clone(), token.role.to_string(), site, token.uses_left.to_string(), age(token.made_at), end]
    };
    table(["ID", "ROLE", "SITE", "LEFT", "AGE", "END"], tokens.iter().map(row))
}

fn describe(made: &CreatedToken) -> String {
    let row = &made.row;
    let end = row.expires_at.map(|at| format!("expires in {}", life(row.created_at, at)));
    let end = end.unwrap_or_else(|| ends(row));
    let owner = row.user.as_ref().map(|user| format!(" within the roles of {user}")).unwrap_or_default();
    format!("token {} ({}): {}{owner}, {}; it is shown only once", row.id, row.name, scopes(row), end)
}

pub(super) fn scopes(token: &Token) -> String {
    token.scopes.iter().map(Scope::to_string).collect::<Vec<_>>().join(" ")
}

fn ends(token: &Token) -> String {
    match token.expires_at {
        None => "does not expire".to_owned(),
        Some(_) if token.expired => "expired".to_owned(),
        Some(at) => format!("expires in {}", short(Duration::from_millis(at.saturating_sub(clock::unix_millis())))),
    }
}

fn list(tokens: &[Token]) -> String {
    let row = |token: &Token| {
        let used = token.last_used_at.map_or_else(|| "never".to_owned(), |at| format!("{} ago", age(at)));
        let name = token.user.as_ref().map_or(token.name.clone(), |user| format!("{}, of {user}", token.name));
        [token.id.to_string(), name, scopes(token), age(token.created_at), used, ends(token)]
    };
    table(["ID", "NAME", "SCOPES", "AGE", "USED", "END"], tokens.iter().map(row))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn a_new_token_is_described_with_its_whole_lifetime() {
        for (seconds, lifetime) in
            [(2, "2s"), (90, "90s"), (600, "10m"), (9_000, "150m"), (86_400, "1d"), (129_600, "36h")]
        {
            let made = JoinToken {
                id: "j1".into(),
                role: MachineRole::Agent,
                site: None,
                uses_left: 1,
                made_at: 1_000_000,
                expires_at: 1_000_000 + seconds * 1_000,
                token: None,
            };
            let text = describe_join_token(&made, None, None);
            assert!(text.contains(&format!("as agent, for {lifetime};")), "{text}");
        }
    }

    #[test]
    fn the_join_command_can_be_pasted() {
        let made = JoinToken {
            id: "j1".into(),
            role: MachineRole::Agent,
            site: "home.attic".parse().ok(),
            uses_left: 2,
            made_at: 0,
            expires_at: 3_600_000,
            token: None,
        };
        expect![[r#"
            token j1 lets 2 machines join as agent, for 1h; it is shown only once. On that machine, run:

                pontoon agent join 10.0.0.5:7710 --token abc --site home.attic
        "#]]
        .assert_eq(&describe_join_token(&made, Some("10.0.0.5:7710"), Some("abc")));
        let piped = describe_join_token(&made, Some("10.0.0.5:7710"), None);
        assert!(piped.contains("join 10.0.0.5:7710 --token TOKEN") && piped.contains("PONTOON_JOIN_TOKEN"), "{piped}");
        let unknown = describe_join_token(&made, None, Some("abc"));
        assert!(unknown.contains("join ADDR --token abc") && unknown.contains("shows as GRPC"), "{unknown}");
        assert!(describe_join_token(&JoinToken { site: None, ..made }, None, None).ends_with(" --site SITE\n"));
    }

    #[test]
    fn a_machine_joins_through_a_controller_that_it_can_reach() {
        let one = |grpc: &str, role: &str, reachable: bool| -> Controller {
            serde_json::from_value(serde_json::json!({
                "id": "1", "name": "north", "site": "a.b", "role": role, "grpc": grpc, "rest": "", "matched": null,
                "reachable": reachable,
            }))
            .unwrap()
        };
        let best = |all: &[Controller]| best_controller(all).map(str::to_owned);
        let all = [
            one("10.0.0.1:7710", "leader", false),
            one("127.0.0.1:7710", "leader", true),
            one("10.0.0.2:7710", "voter", true),
            one("10.0.0.3:7710", "removed", true),
        ];
        assert_eq!(best(&all).as_deref(), Some("10.0.0.2:7710"));
        assert_eq!(best(&all[..2]).as_deref(), Some("127.0.0.1:7710"));
        assert_eq!(best(&[]), None);
    }

    #[test]
    fn tokens_are_listed_with_what_they_allow_and_when_they_end() {
        let now = clock::unix_millis();
        let first = Token {
            id: TokenId(1),
            name: "first".into(),
            scopes: [Scope::Admin].into(),
            created_at: now - 3 * 3_600_000,
            expires_at: None,
            last_used_at: Some(now - 600_000),
            expired: false,
            user: None,
        };
        let shop = Scope::Deploy("shop".parse().unwrap());
        let ci = Token {
            id: TokenId(12),
            name: "CI".into(),
            scopes: [Scope::Read, shop].into(),
            expires_at: Some(now + 30 * 86_400_000 + 5_000),
            last_used_at: None,
            ..first.clone()
        };
        let old = Token { id: TokenId(13), expires_at: Some(now - 1), expired: true, ..ci.clone() };
        expect![[r#"
            ID    NAME    SCOPES             AGE   USED      END
            t1    first   admin              3h    10m ago   does not expire
            t12   CI      read deploy:shop   3h    never     expires in 30d
            t13   CI      read deploy:shop   3h    never     expired"#]]
        .assert_eq(&list(&[first, ci, old]));
    }
}
