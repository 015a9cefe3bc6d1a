//! `pontoon user`, `pontoon session` and `pontoon whoami`.

use std::time::Duration;

use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use pontoon_api::accounts::{self, Account, ChangeUser, Invitation, InviteUser, LinkOptions, ResetUser, User};
use pontoon_api::query::RemoveUserQuery;
use pontoon_api::{Call, call};
use pontoon_kit::clock;
use pontoon_model::CollectMap;
use pontoon_model::accounts::{Email, Role, Roles};
use pontoon_model::{ProjectName, TokenId};

use crate::args::parse_duration;
use crate::confirm::YesArg;
use crate::output::{self, age, exactly, short, table};
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Invite somebody: create an account, and print the link that sets it up
    #[command(visible_alias = "invite")]
    Create {
        #[command(flatten)]
        link: LinkArgs,
        #[command(flatten)]
        roles: RolesArgs,
        /// Remove the other roles of somebody who is invited already, or was reset
        #[arg(long)]
        replace: bool,
    },
    /// List the accounts with their roles
    List,
    /// Make somebody an admin of the whole cluster
    Admin {
        /// Address of the account
        email: Email,
        /// Take that away instead
        #[arg(long)]
        off: bool,
    },
    /// End somebody's password and sessions, and print a link for a new one
    Reset {
        #[command(flatten)]
        link: LinkArgs,
        /// Also remove the second factor
        #[arg(long)]
        totp: bool,
    },
    /// Remove an account; its sessions and tokens end, and what it has set up is paused
    Remove {
        /// Address of the account
        email: Email,
        /// Also the last cluster admin; needs a token of the cluster
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        yes: YesArg,
    },
}

#[derive(Debug, Args)]
pub struct LinkArgs {
    /// Address of the account
    email: Email,
    /// Also send the link by e-mail, through the SMTP server of your alerts
    #[arg(long)]
    mail: bool,
    /// How long the link is valid [default: 3d]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    ttl: Option<Duration>,
}

impl LinkArgs {
    fn options(&self) -> LinkOptions {
        LinkOptions { ttl_seconds: self.ttl.map(|ttl| ttl.as_secs()), mail: self.mail }
    }
}

#[derive(Debug, Args)]
pub struct RolesArgs {
    /// Role in a project: viewer, developer or admin, e.g. shop=developer; can be repeated
    #[arg(long = "role", value_name = "PROJECT=ROLE", value_parser = parse_role)]
    roles: Vec<(ProjectName, Role)>,
    /// Admin of the whole cluster
    #[arg(long)]
    admin: bool,
}

impl From<RolesArgs> for Roles {
    fn from(args: RolesArgs) -> Self {
        Self { admin: args.admin, projects: args.roles.into_iter().collect_map() }
    }
}

fn parse_role(text: &str) -> Result<(ProjectName, Role), String> {
    let (project, role) = text.split_once('=').ok_or("name the project too, as in shop=developer")?;
    Ok((project.parse::<ProjectName>().map_err(|error| error.to_string())?, role.parse()?))
}

#[derive(Debug, Subcommand)]
pub enum SessionVerb {
    /// List your sessions; a cluster admin sees those of everybody
    List,
    /// End a session
    Remove {
        /// Id of the session, as in `pontoon session list`
        id: TokenId,
    },
}

pub(super) async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::List => {
            Ok(output::print(session.format, &session.client.send(call::list_users()).await?, |all| list(all))?)
        }
        Verb::Create { link, roles, replace } => {
            let invite = InviteUser { email: link.email.clone(), roles: roles.into(), link: link.options(), replace };
            print_link(session, call::invite_user(&invite), link.mail).await
        }
        Verb::Reset { link, totp } => {
            print_link(session, call::reset_user(&link.email, &ResetUser { totp, link: link.options() }), link.mail)
                .await
        }
        Verb::Admin { email, off } => {
            let done = format!("{email} is {} a cluster admin", if off { "not" } else { "now" });
            session.change(call::change_user(&email, &ChangeUser { admin: !off }), done).await
        }
        Verb::Remove { email, force, yes } => {
            yes.confirm(&email, &format!("removes {email}, revokes their tokens, and pauses the repositories, cron jobs and links to other projects that they have set up"))?;
            let done =
                format!("removed {email}, with all sessions and tokens; change the secrets that they could read");
            session.change(call::remove_user(&email, &RemoveUserQuery { force }), done).await
        }
    }
}

async fn print_link(session: &Session, call: Call<Invitation>, mail: bool) -> anyhow::Result<()> {
    let mut made = session.client.send(call).await?;
    if made.link.starts_with('/') {
        made.link.insert_str(0, session.client.current_url());
        output::note(
            "the link leads to one controller; `pontoon dashboard on` gives the dashboard an address for everybody",
        );
    }
    let sent = if mail && made.mail_error.is_none() { "this link was sent" } else { "send this link" };
    let roles = made.roles.as_ref().map(|roles| format!(" ({roles})")).unwrap_or_default();
    output::note(&format!(
        "{sent} to {}{roles}; it works once, and expires in {}",
        made.email,
        exactly(Duration::from_secs(made.ttl_seconds))
    ));
    output::print(session.format, &made, |made| made.link.clone())?;
    made.mail_error.map_or(Ok(()), |why| bail!("the link works, but the e-mail was not sent: {why}"))
}

fn list(users: &[User]) -> String {
    let row = |user: &User| {
        let last = user.signed_in_at.map_or("never".into(), |at| format!("{} ago", age(at)));
        [user.email.to_string(), user.sign_in_text(clock::unix_millis()), last, user.roles.to_string()]
    };
    table(["EMAIL", "SIGN-IN", "LAST", "ROLES"], users.iter().map(row))
}

pub(super) async fn sessions(session: &Session, verb: SessionVerb) -> anyhow::Result<()> {
    let all = session.client.send(call::list_sessions().linearizable()).await?;
    if let SessionVerb::Remove { id } = verb {
        ensure!(all.iter().any(|one| one.id == id), "there is no session {id}; see `pontoon session list`");
        return session.change(call::revoke_token(id), format!("session {id} has ended")).await;
    }
    let row = |one: &accounts::Session| {
        let client = format!("{}{}", one.client, if one.current { " (this one)" } else { "" });
        let left = short(Duration::from_millis(one.expires_at.saturating_sub(clock::unix_millis())));
        [
            one.id.to_string(),
            one.user.to_string(),
            client,
            one.method.as_str().into(),
            one.from.clone(),
            age(one.created_at),
            left,
        ]
    };
    Ok(output::print(session.format, &all, |all| {
        table(["ID", "USER", "DEVICE", "METHOD", "FROM", "AGE", "LEFT"], all.iter().map(row))
    })?)
}

pub(super) async fn whoami(session: &Session) -> anyhow::Result<()> {
    let token = session.client.send(call::show_own_token()).await?;
    let (account, scopes) = (session.client.send(call::show_account()).await?, super::token::scopes(&token));
    Ok(output::print(session.format, &account, |Account { user, .. }| match user {
        Some(user) if token.scopes.contains(&pontoon_model::Scope::Admin) => format!("{}: {}", user.email, user.roles),
        Some(user) => format!("{}: {}; limited to the scope {scopes}", user.email, user.roles),
        None => format!("token {} ({}) of the cluster, scope {scopes}", token.id, token.name),
    })?)
}
