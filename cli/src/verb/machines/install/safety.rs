//! Where backups and alerts go: `machine add` takes flags for both, and asks for a new cluster.

use std::net::{SocketAddr, UdpSocket};

use anyhow::{Context as _, ensure};
use clap::Args;
use pontoon_api::call;
use pontoon_api::data::backups::SetBackups;
use pontoon_api::observability::webhooks::PutWebhook;
use pontoon_model::Webhook;

use crate::backup_target::TargetArgs;
use crate::session::Session;
use crate::verb::backups;
use crate::{confirm, output};

const WEBHOOK: &str = "alerts";
const BACKUPS_QUESTION: &str = "\nWhere should backups go? If this server is lost, they are all that is left.\n\
    s3://BUCKET/FOLDER or sftp://USER@HOST/FOLDER; Enter skips this: ";
const ALERTS_QUESTION: &str = "\nWhere should alerts go? Slack, Discord, Teams, Telegram, ntfy and e-mail work.\n\
    A webhook's URL, or smtps://USER:PASSWORD@HOST?to=ADDRESS; Enter skips this: ";

#[derive(Debug, Args)]
#[command(next_help_heading = "Backups and alerts")]
pub(super) struct SafetyArgs {
    /// Store backups there, as `pontoon backup set` does, and save the recovery kit on this computer
    #[arg(long, value_name = "URL")]
    backups: Option<String>,
    #[command(flatten)]
    access: TargetArgs,
    /// Send problems to this webhook or SMTP URL, after a test message
    #[arg(long, value_name = "URL")]
    alerts: Option<String>,
}

/// What the flags ask for.
pub(super) struct Safety {
    backups: Option<SetBackups>,
    alerts: Option<String>,
    access: TargetArgs,
}

impl SafetyArgs {
    /// Before anything is installed.
    pub(super) fn checked(&self) -> anyhow::Result<Safety> {
        let backups = self.backups.as_ref().map(|url| backups::settings(url, &self.access)).transpose()?;
        Ok(Safety { backups, alerts: self.alerts.clone(), access: self.access.clone() })
    }
}

impl Safety {
    pub(super) async fn set_up(&self, session: &Session) -> anyhow::Result<()> {
        let left = |what: &str| format!("the machine is up, but {what}; fix that, and repeat this command");
        if let Some(settings) = &self.backups {
            set_up_backups(session, settings).await.with_context(|| left("backups are not set up"))?;
        }
        if let Some(url) = &self.alerts {
            set_up_alerts(session, url).await.with_context(|| left("alerts are not set up"))?;
        }
        Ok(())
    }

    /// Repeats a question until its answer has worked, or is empty.
    pub(super) async fn ask_for_the_rest(&self, session: &Session) -> anyhow::Result<()> {
        if session.client.send(call::show_backups()).await?.is_none() {
            let set_up = async |url: &str| {
                let (url, access) = (url.to_owned(), self.access.clone());
                let settings = at_terminal(move || backups::settings(&url, &access.completed_for(&url)?)).await?;
                set_up_backups(session, &settings).await
            };
            ask(BACKUPS_QUESTION, "nothing is backed up until you run `pontoon backup set`", set_up).await?;
        }
        if session.client.send(call::list_webhooks()).await?.is_empty() {
            let skipped = "nobody is told of problems until you run `pontoon webhook create alerts URL`";
            ask(ALERTS_QUESTION, skipped, async |url: &str| set_up_alerts(session, url).await).await?;
        }
        Ok(())
    }
}

/// On a thread of its own, so that Ctrl-C ends the command meanwhile. The runtime would wait for one of its own.
async fn at_terminal<T: Send + 'static>(ask: impl FnOnce() -> anyhow::Result<T> + Send + 'static) -> anyhow::Result<T> {
    let (sender, answer) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(ask()).is_ok());
    answer.await?
}

async fn ask(
    question: &'static str,
    skipped: &str,
    set_up: impl AsyncFn(&str) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    while confirm::can_ask()
        && let answer = at_terminal(|| confirm::ask(question)).await?
        && !answer.is_empty()
    {
        match set_up(&answer).await {
            Ok(()) => return Ok(()),
            Err(error) => output::note(&format!("error: {error:#}")),
        }
    }
    output::note(&format!("note: {skipped}"));
    Ok(())
}

async fn set_up_backups(session: &Session, settings: &SetBackups) -> anyhow::Result<()> {
    let client = &session.client;
    if let Some(now) = client.send(call::show_backups()).await? {
        ensure!(now.url == settings.url, "backups go to {} already; `pontoon backup set` changes that", now.url);
    }
    let kit = backups::turn_on(session, settings).await?;
    let controllers = client.send(call::list_controllers()).await?;
    let is_here = |rest: &str| rest.parse().is_ok_and(|rest: SocketAddr| UdpSocket::bind((rest.ip(), 0)).is_ok());
    let advice = if controllers.iter().any(|controller| is_here(&controller.rest.to_string())) {
        "That is a machine of the cluster: copy it to a safe place, then run `pontoon backup kit --saved`"
    } else {
        client.send(call::confirm_recovery_kit()).await?;
        "Keep a copy in your password manager: no backup can be read without it"
    };
    output::note(&format!(
        "the first backup is in {}, and the recovery kit in {}. {advice}",
        settings.url,
        kit.display()
    ));
    Ok(())
}

async fn set_up_alerts(session: &Session, url: &str) -> anyhow::Result<()> {
    let client = &session.client;
    // A lost host is not sent as a problem.
    let events = [Webhook::PROBLEM, Webhook::SOLVED, Webhook::HOST_LOST, Webhook::HOST_BACK].map(str::to_owned).into();
    client.send(call::put_webhook(WEBHOOK, &PutWebhook { url: url.to_owned(), events, app: None })).await?;
    if let Err(error) = client.send(call::test_webhook(WEBHOOK)).await {
        client.send(call::remove_webhook(WEBHOOK)).await?;
        return Err(error.into());
    }
    output::note(&format!("a test message was accepted; problems now go to the webhook `{WEBHOOK}`"));
    Ok(())
}
