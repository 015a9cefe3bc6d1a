//! `pontoon webhook`: alerts and events, sent to URLs and e-mail addresses.

use clap::{Args, Subcommand};
use pontoon_api::call;
use pontoon_api::observability::webhooks::{PutWebhook, Webhook};
use pontoon_model::AppName;

use crate::args::Format;
use crate::output::{self, table};
use crate::session::Session;

#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Send events to a URL, and print the signing key
    #[command(visible_alias = "add")]
    Create(CreateArgs),
    /// List the webhooks and their delivery errors
    List,
    /// Send a test event
    Test {
        /// Name of the webhook
        name: String,
    },
    /// Remove a webhook
    Remove {
        /// Name of the webhook
        name: String,
    },
}

/// Arguments of `webhook create`.
#[derive(Debug, Args)]
#[command(
    after_help = "Events: deployment.live, deployment.failed, build.failed, host.lost, host.back, certificate.expiring, problem, \
                  problem.solved\n\n\
                  Incoming webhook URLs of Slack, Mattermost, Discord and Teams Workflows work unchanged, as do https://ntfy.sh/TOPIC \
                  and https://api.telegram.org/botTOKEN/sendMessage?chat_id=ID. Your own ntfy is ntfy://HOST/TOPIC. An SMTP URL sends e-mail: \
                  smtps://USER:PASSWORD@HOST?to=ADDRESS"
)]
pub struct CreateArgs {
    /// Name of the webhook, e.g. ops; replaces an existing one with this name
    pub name: String,
    /// URL that receives the events
    pub url: String,
    /// Send only this event; can be repeated [default: all]
    #[arg(long = "event", value_name = "EVENT")]
    pub events: Vec<String>,
    /// Send only events of this app
    #[arg(short, long)]
    pub app: Option<AppName>,
}

pub async fn run(session: &Session, verb: Verb) -> anyhow::Result<()> {
    let client = &session.client;
    match verb {
        Verb::Create(args) => {
            let hook = PutWebhook { url: args.url, events: args.events.into_iter().collect(), app: args.app };
            let added = client.send(call::put_webhook(&args.name, &hook)).await?;
            if session.format == Format::Table {
                // On stderr, so that stdout has only the key.
                output::note(&format!(
                    "added {0}; try it with `pontoon webhook test {0}`. Its requests are signed with this key, which \
                     is shown only once:",
                    args.name
                ));
            }
            output::print(session.format, &added, |added| added.key.clone())?;
        }
        Verb::List => output::print(session.format, &client.send(call::list_webhooks()).await?, |all| list(all))?,
        Verb::Test { name } => {
            client.send(call::test_webhook(&name)).await?;
            output::print(session.format, &(), |()| format!("{name} has accepted a test event"))?;
        }
        Verb::Remove { name } => {
            let changed = client.send(call::remove_webhook(&name)).await?;
            output::print(session.format, &changed, |_| format!("removed the webhook {name}"))?;
        }
    }
    Ok(())
}

fn list(hooks: &[Webhook]) -> String {
    let row = |hook: &Webhook| {
        let events = hook.events.iter().map(String::as_str).collect::<Vec<_>>().join(" ");
        [
            hook.name.clone(),
            hook.url.clone(),
            if events.is_empty() { "all".to_owned() } else { events },
            output::or_none(hook.app.as_ref()),
            hook.waiting.to_string(),
            hook.error.clone().unwrap_or_default(),
        ]
    };
    table(["NAME", "URL", "EVENTS", "APP", "WAITING", "LAST ERROR"], hooks.iter().map(row))
}
