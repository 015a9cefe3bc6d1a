//! `pontoon http auth` and `pontoon domain www`: redirects to or from `www.`, sign-in for members, and basic auth.

use clap::{Args, Subcommand, ValueEnum};
use pontoon_api::call;
use pontoon_api::traffic::edge::{Access, ChangeAccess};
use pontoon_model::Www;

use crate::args::AppArg;
use crate::output::{self, NONE, table};
use crate::session::{Session, app_of};
use crate::silent::read_login;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Show who may visit, and the www redirect
    Show(AppArg),
    /// Let only the members of the app's project visit it
    Members {
        /// Whether visitors must sign in
        switch: crate::args::Switch,
        #[command(flatten)]
        app: AppArg,
    },
    /// Protect the app with HTTP basic auth
    Password(PasswordArgs),
    /// Admit only visitors from some addresses, also at TCP ports
    Allowlist {
        #[command(flatten)]
        list: crate::args::Allowlist,
        #[command(flatten)]
        app: AppArg,
    },
}

/// Arguments of `domain www`.
#[derive(Debug, Args)]
pub struct WwwArgs {
    /// Direction of the redirect
    pub what: WwwChange,
    #[command(flatten)]
    pub app: AppArg,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum WwwChange {
    /// Redirect example.org to www.example.org
    Add,
    /// Redirect www.example.org to example.org
    Remove,
    /// Serve the app at both names, without a redirect
    Off,
}

/// Arguments of `http auth password`.
#[derive(Debug, Args)]
pub struct PasswordArgs {
    /// User name; the password is read from the terminal or from standard input
    #[arg(required_unless_present = "off")]
    pub user: Option<String>,
    /// Turn basic auth off
    #[arg(long, conflicts_with = "user")]
    pub off: bool,
    #[command(flatten)]
    pub app: AppArg,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let (app, change, message) = match verb {
        Verb::Show(app) => {
            let access = session.client.send(call::show_access(&app_of(&app)?)).await?;
            return Ok(output::print(session.format, &access, show)?);
        }
        Verb::Members { switch, app } => {
            let message = match switch.into() {
                true => {
                    "visitors must now sign in as members of the project; TCP ports stay open, and without a certificate the cookie is not encrypted"
                }
                false => "visitors no longer sign in",
            };
            (app, ChangeAccess { members: Some(switch.into()), ..ChangeAccess::default() }, message)
        }
        Verb::Allowlist { list, app } => {
            let message =
                if list.off { "the allowlist is off" } else { "only visitors from these addresses get in now" };
            (app, ChangeAccess { allow_from: Some(list.addresses), ..ChangeAccess::default() }, message)
        }
        Verb::Password(PasswordArgs { app, off: true, .. }) => {
            (app, ChangeAccess { login: Some(None), ..ChangeAccess::default() }, "basic auth is off")
        }
        Verb::Password(PasswordArgs { user, app, .. }) => {
            let login = read_login(&user.unwrap_or_default())?;
            let message = "basic auth is on: the app now requires this user name and password";
            (app, ChangeAccess { login: Some(Some(login)), ..ChangeAccess::default() }, message)
        }
    };
    session.change(call::change_access(&app_of(&app)?, &change), message.to_owned()).await
}

pub async fn www(session: &Session, WwwArgs { what, app }: WwwArgs) -> anyhow::Result<()> {
    let (www, message) = match what {
        WwwChange::Add => {
            (Some(Www::Add), "example.org redirects to www.example.org, for each domain that the app has in both forms")
        }
        WwwChange::Remove => (
            Some(Www::Remove),
            "www.example.org redirects to example.org, for each domain that the app has in both forms",
        ),
        WwwChange::Off => (None, "no redirect: example.org and www.example.org both serve the app"),
    };
    let change = ChangeAccess { www: Some(www), ..ChangeAccess::default() };
    session.change(call::change_access(&app_of(&app)?, &change), message.to_owned()).await
}

fn show(access: &Access) -> String {
    let www = match access.www {
        Some(Www::Add) => "example.org → www.example.org",
        Some(Www::Remove) => "www.example.org → example.org",
        None => NONE,
    };
    let user = access.user.clone().unwrap_or_else(|| NONE.to_owned());
    let members = if access.members { "on" } else { "off" }.into();
    table(
        ["REDIRECT", "USER", "MEMBERS", "ALLOWLIST"],
        [[www.to_owned(), user, members, crate::args::Allowlist::text(&access.allow_from)]],
    )
}
