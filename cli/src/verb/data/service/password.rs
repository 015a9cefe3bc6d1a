//! `pontoon service rotate-password`. The service accepts both passwords while its apps change over. All that a later run needs to
//! continue is in the service's variables.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use clap::Args;
use pontoon_api::data::services::{Attachment, ChangeLinks, Service};
use pontoon_api::states::{ServiceState, ServoState};
use pontoon_api::{ChangeEnv, Changed, Deployment, Servo, call};
use pontoon_model::{AppName, Capability, Link, ServiceSettings};

use super::{NameArg, find, require};
use crate::progress::Progress;
use crate::session::Session;
use crate::verb::apps::exec;
use crate::{output, wait};

/// How long servos with the old password may take to stop. Requests in flight get 30 s by default.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Args)]
pub struct RotateArgs {
    #[command(flatten)]
    pub service: NameArg,
    /// Keep the old password valid, for clients that are not attached; run the command again to revoke it
    #[arg(long)]
    pub keep_old: bool,
}

pub(super) async fn run(session: &Session, RotateArgs { service, keep_old }: RotateArgs) -> anyhow::Result<()> {
    let (service, name) = (find(session, &service.name).await?, &service.name);
    if let Some(primary) = &service.standby_of {
        bail!("{name} is a standby; `pontoon service rotate-password {primary}` changes the password of both");
    }
    let mut servers = vec![service.clone()];
    if let Some(standby) = &service.standby {
        servers.push(find(session, standby).await?);
    }
    for server in &servers {
        require(server, Capability::PreviousPassword, "rotate its password")?;
        if server.state != ServiceState::Ready {
            bail!("{} is {}, so nothing was changed; try again when it is ready", server.name, server.state);
        }
    }
    let set = rotated(session.client.send(call::show_env(name)).await?, &service)?;
    let again = format!("run `pontoon service rotate-password {name}` again to continue");
    let rotating = async {
        let rotated = rotate(session, &servers, set, keep_old).await;
        rotated.with_context(|| format!("the rotation is not finished, and the old password may still work; {again}"))
    };
    wait::unless_interrupted(rotating, &again).await?;
    let old = match keep_old {
        true => format!("The old one works until you run `pontoon service rotate-password {name}` again"),
        false => "The old one no longer works".to_owned(),
    };
    let done =
        format!("{name} and its attached apps have a new password, which `pontoon service url {name}` shows. {old}");
    Ok(output::print(session.format, &find(session, name).await?, |_| done)?)
}

/// The variables of a new rotation, or of the one that has begun.
fn rotated(mut env: BTreeMap<String, String>, service: &Service) -> anyhow::Result<BTreeMap<String, String>> {
    let [password, previous, user] =
        [ServiceSettings::PASSWORD, ServiceSettings::PREVIOUS_PASSWORD, ServiceSettings::USER].map(str::to_owned);
    env.retain(|name, _| [&password, &previous, &user].contains(&name));
    if env.contains_key(&previous) {
        return Ok(env);
    }
    let old = env.insert(password.clone(), format!("{:032x}", rand::random::<u128>()));
    env.insert(previous, old.with_context(|| format!("{} has no {password}", service.name))?);
    if service.supports.contains(&Capability::AlternateUser) {
        let [first, second] = ServiceSettings::USERS;
        let next = if env.get(&user).is_some_and(|now| now == second) { first } else { second };
        env.insert(user, next.to_owned());
    }
    Ok(env)
}

async fn rotate(
    session: &Session,
    servers: &[Service],
    set: BTreeMap<String, String>,
    keep_old: bool,
) -> anyhow::Result<()> {
    let (client, progress) = (&session.client, Progress::start());
    let change_all = async |change: ChangeEnv, step: &str| {
        for Service { name, replication, .. } in servers {
            progress.step(&format!("{step} {name}"));
            deployed(session, name, client.send(call::change_env(name, &change)).await?, &progress).await?;
            if replication.is_some() {
                // A primary serves even if it cannot update its roles, unlike a single server. Doing it again changes nothing.
                let updated = exec::output_of(session, name, "bash service.sh accounts").await;
                updated.with_context(|| format!("{name} cannot update its roles"))?;
            }
        }
        anyhow::Ok(())
    };
    let accounts = Accounts::of(&set);
    change_all(ChangeEnv { set, ..ChangeEnv::default() }, "adding the new password to").await?;

    // Read again: an app may have been attached with the old password meanwhile.
    let attached = find(session, &servers[0].name).await?.attached;
    let mut deployments = Vec::new();
    for attachment in &attached {
        progress.step(&format!("giving the new password to {}", attachment.app));
        let changed = change_app(session, attachment, &accounts).await?;
        deployments.extend(deployed(session, &attachment.app, changed, &progress).await?);
    }
    // An automatic rollback would bring the old password back.
    for deployment in deployments {
        let app = deployment.app.clone();
        let latest = client.send(call::show_deployment(&app, deployment.id)).await?;
        if !latest.superseded {
            wait::watched(client, &app, latest, &progress).await?;
        }
    }
    if keep_old {
        return Ok(());
    }
    for Attachment { app, .. } in &attached {
        until_old_servos_stop(session, app, &progress).await?;
    }
    let unset = vec![ServiceSettings::PREVIOUS_PASSWORD.to_owned()];
    change_all(ChangeEnv { unset, ..ChangeEnv::default() }, "removing the old password from").await
}

/// The beginnings of URLs, up to the host name.
struct Accounts {
    old: String,
    new: String,
}

impl Accounts {
    fn of(env: &BTreeMap<String, String>) -> Self {
        let [first, second] = ServiceSettings::USERS;
        let (old_user, new_user) = match env.get(ServiceSettings::USER) {
            Some(user) if user == second => (format!("//{first}"), format!("//{second}")),
            Some(_) => (format!("//{second}"), format!("//{first}")),
            None => Default::default(),
        };
        let account = |user: String, variable: &str| {
            let pattern = ServiceSettings { url: user + ":{password}@", ..ServiceSettings::default() };
            pattern.url_for("", env.get(variable).map_or("", String::as_str))
        };
        Self {
            old: account(old_user, ServiceSettings::PREVIOUS_PASSWORD),
            new: account(new_user, ServiceSettings::PASSWORD),
        }
    }

    /// The variables with a URL of the link. Users add parameters to it, and copy it into other variables.
    fn renewed(&self, env: BTreeMap<String, String>, link: &str) -> BTreeMap<String, String> {
        let [old, new] = [&self.old, &self.new].map(|account| format!("{account}{link}{}", Link::SUFFIX));
        let renewed = env.into_iter().map(|(name, value)| (name, value.replace(&old, &new)));
        renewed.filter(|(_, value)| value.contains(&new)).collect()
    }
}

async fn change_app(session: &Session, attachment: &Attachment, accounts: &Accounts) -> anyhow::Result<Changed> {
    let (client, Attachment { app, link, variable }) = (&session.client, attachment);
    let set = accounts.renewed(client.send(call::show_env(app)).await?, link);
    if set.contains_key(variable) {
        return Ok(client.send(call::change_env(app, &ChangeEnv { set, ..ChangeEnv::default() })).await?);
    }
    // It has an even older password. Attaching it again writes the whole URL.
    let mut set = client.send(call::list_links(app)).await?;
    set.retain(|name, _| name == link);
    Ok(client.send(call::change_links(app, &ChangeLinks { set, ..ChangeLinks::default() })).await?)
}

async fn deployed(
    session: &Session,
    app: &AppName,
    changed: Changed,
    progress: &Progress,
) -> anyhow::Result<Option<Deployment>> {
    let Some(id) = changed.deployment else { return Ok(None) };
    wait::deployment(&session.client, app, id, progress).await.map(Some)
}

/// Draining servos, previews and one-offs can still open connections with the old password.
async fn until_old_servos_stop(session: &Session, app: &AppName, progress: &Progress) -> anyhow::Result<()> {
    let Some(live) = session.client.send(call::show_app(app)).await?.live else { return Ok(()) };
    let has_ended = |servo: &Servo| {
        matches!(servo.state, ServoState::Gone | ServoState::Lost) || (servo.one_off.is_some() && servo.exit.is_some())
    };
    let started = Instant::now();
    loop {
        let servos = session.client.send(call::list_servos(app)).await?;
        let Some(old) = servos.iter().find(|servo| servo.release < live && !has_ended(servo)) else { return Ok(()) };
        if started.elapsed() > DRAIN_TIMEOUT {
            bail!(
                "{} of {app} still runs {} with the old password; stop that preview, canary or one-off, or wait for it",
                old.id,
                old.release
            );
        }
        progress.now(&format!("waiting for {} of {app}, which has the old password", old.id));
        tokio::time::sleep(wait::POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map<const N: usize>(pairs: [(&str, &str); N]) -> BTreeMap<String, String> {
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    #[test]
    fn copies_of_the_url_keep_their_parameters_and_other_services_their_password() {
        let accounts = Accounts::of(&map([
            (ServiceSettings::USER, "app_alt"),
            (ServiceSettings::PASSWORD, "new"),
            (ServiceSettings::PREVIOUS_PASSWORD, "o/d"),
        ]));
        let env = map([
            ("COPY", "postgres://app:o%2Fd@db.internal:5432/app?pool=5"),
            ("OTHER", "postgres://app:o%2Fd@other.internal:5432/app"),
        ]);
        assert_eq!(accounts.renewed(env, "db"), map([("COPY", "postgres://app_alt:new@db.internal:5432/app?pool=5")]));
    }
}
