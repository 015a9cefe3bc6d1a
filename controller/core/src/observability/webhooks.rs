//! Webhooks, and the notices for them. The leader delivers those.

use std::sync::Arc;

use pontoon_model::{
    AppName, BuildId, BuildOutcome, BuildState, CollectMap, Deployment, Host, HostState, Notice, Webhook, WebhooksRow,
};

use super::commands::{Announce, NoteDelivery, PutWebhook, RemoveWebhook};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn put_webhook(&mut self, command: &PutWebhook) -> Outcome {
        let PutWebhook { name, hook } = command;
        self.check_secret(&hook.url)?;
        self.check_secret(&hook.key)?;
        if let Some(app) = &hook.app {
            self.app_or_reject(app)?;
        }
        let mut row = self.webhooks.as_deref().cloned().unwrap_or_default();
        if row.hooks.len() >= WebhooksRow::MOST_HOOKS && !row.hooks.contains_key(name) {
            return Err(Rejected::conflict(format!(
                "there are {} webhooks already, which is the limit; remove one first",
                row.hooks.len()
            )));
        }
        // It gets what happens from now on.
        let upto = row.hooks.get(name).map_or(self.header.last_id, |old| old.upto);
        row.hooks.insert(name.clone(), Webhook { upto, trouble: None, ..hook.clone() });
        self.webhooks = Some(row.into());
        Ok(Reply::Done)
    }

    pub(crate) fn remove_webhook(&mut self, command: &RemoveWebhook) -> Outcome {
        let name = &command.name;
        let mut row = self.webhooks.as_deref().cloned().unwrap_or_default();
        if row.hooks.remove(name).is_none() {
            return Err(Rejected::not_found(format!(
                "there is no webhook {name}; `pontoon webhook list` lists the webhooks"
            )));
        }
        self.webhooks = (!row.hooks.is_empty()).then(|| row.into());
        self.drop_delivered();
        Ok(Reply::Done)
    }

    /// Removes the webhooks that are only for `app`, so that they get no notices of a later app with its name.
    pub(crate) fn remove_webhooks_of(&mut self, app: &AppName) {
        if self.predates_first_ids() {
            return;
        }
        let Some(row) = self.webhooks.as_mut() else { return };
        Arc::make_mut(row).hooks.retain(|_, hook| hook.app.as_ref() != Some(app));
        self.webhooks.take_if(|row| row.hooks.is_empty());
        self.drop_delivered();
    }

    pub(crate) fn note_delivery(&mut self, command: &NoteDelivery) -> Outcome {
        let hook = self.webhooks.as_mut().and_then(|row| Arc::make_mut(row).hooks.get_mut(&command.name));
        // It may have been removed meanwhile.
        if let Some(hook) = hook {
            hook.upto = hook.upto.max(command.upto);
            hook.trouble = command.trouble.clone();
            self.drop_delivered();
        }
        Ok(Reply::Done)
    }

    pub(crate) fn announce(&mut self, command: &Announce) -> Outcome {
        let Announce { key, event, text, details, app } = command.clone();
        let now = self.header.time;
        let Some(row) = self.webhooks.as_mut().filter(|row| !row.told.contains_key(&key)) else {
            return Ok(Reply::Done);
        };
        let told = &mut Arc::make_mut(row).told;
        told.insert(key, now);
        if told.len() > WebhooksRow::MOST_TOLD
            && let Some(oldest) = told.iter().min_by_key(|(_, at)| **at).map(|(key, _)| key.clone())
        {
            told.remove(&oldest);
        }
        self.tell(&event, app.as_ref(), text, details);
        Ok(Reply::Done)
    }

    /// Drops the notices that every webhook has.
    fn drop_delivered(&mut self) {
        let Some(row) = &mut self.webhooks else { return };
        let upto = row.hooks.values().map(|hook| hook.upto).min().unwrap_or(u64::MAX);
        if row.notices.first().is_some_and(|notice| notice.id <= upto) {
            Arc::make_mut(row).notices.retain(|notice| notice.id > upto);
        }
    }

    /// Adds a notice, if a webhook wants it.
    fn tell(
        &mut self,
        event: &str,
        app: Option<&AppName>,
        text: String,
        details: impl IntoIterator<Item = (impl Into<String>, String)>,
    ) {
        let is_wanted = |row: &Arc<WebhooksRow>| row.hooks.values().any(|hook| hook.wants(event, app));
        if !self.webhooks.as_ref().is_some_and(is_wanted) {
            return;
        }
        let notice = Notice {
            id: self.next_id(),
            at: self.header.time,
            event: event.to_owned(),
            app: app.cloned(),
            text,
            details: details.into_iter().map(|(name, value)| (name.into(), value)).collect_map(),
        };
        if let Some(row) = &mut self.webhooks {
            let notices = &mut Arc::make_mut(row).notices;
            notices.push(notice);
            notices.drain(..notices.len().saturating_sub(WebhooksRow::MOST_NOTICES));
        }
    }

    /// A deployment of another release has gone live, or has failed for `reason`.
    pub(crate) fn tell_of_deployment(&mut self, row: &Deployment, failed: Option<&str>) {
        let Some(release) = self.release(&row.app, row.release).cloned() else { return };
        let (app, number, version) = (&row.app, row.release, release.settings.version.clone());
        let what = match &version {
            Some(version) => format!("{app} {version} ({number})"),
            None => format!("{app} {number}"),
        };
        let (event, text) = match failed {
            Some(reason) => (Webhook::DEPLOY_FAILED, format!("{what} was not deployed: {reason}")),
            None => (Webhook::DEPLOYED, format!("{what} is live: {}", release.reason)),
        };
        let details = [
            Some(("deployment", row.id.to_string())),
            Some(("release", number.to_string())),
            version.map(|version| ("version", version)),
            failed.map(|reason| ("reason", reason.to_owned())),
        ];
        let commit = release.settings.commit.clone().into_iter();
        let commit =
            commit.flat_map(|one| [("commit", one.id), ("commit_author", one.author), ("commit_subject", one.subject)]);
        self.tell(event, Some(app), text, details.into_iter().flatten().chain(commit));
    }

    pub(crate) fn tell_of_failed_build(&mut self, id: BuildId) {
        let Some(build) = self.builds.get(&id).filter(|build| build.settings.rebuilds.is_none()).cloned() else {
            return;
        };
        if let BuildState::Ended { outcome: BuildOutcome::Failed { reason, .. }, .. } = &build.state {
            let text = format!("the build {id} of {} failed: {reason}", build.app);
            let details = [("build", id.to_string()), ("reason", reason.clone())];
            self.tell(Webhook::BUILD_FAILED, Some(&build.app), text, details);
        }
    }

    /// A host has changed its state, which was `before`.
    pub(crate) fn tell_of_host(&mut self, host: &Host, before: HostState) {
        let (event, what) = match (before, host.state) {
            (HostState::Up | HostState::Suspect, HostState::Lost) if !host.is_shut_out() => {
                (Webhook::HOST_LOST, "is lost: it sends no heartbeats, and its servos are placed on other hosts")
            }
            (HostState::Lost, HostState::Up) => (Webhook::HOST_BACK, "is back"),
            _ => return,
        };
        let text = format!("host {} in {} {what}", host.name, host.site);
        self.tell(event, None, text, [("host", host.name.to_string()), ("site", host.site.to_string())]);
    }
}
