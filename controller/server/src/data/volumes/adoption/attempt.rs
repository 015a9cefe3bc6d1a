//! One attempt at an adoption. The app runs during the first copy, and is stopped for what has changed since.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use pontoon_core::State;
use pontoon_core::command::TaskStep;
use pontoon_core::data::adoption;
use pontoon_model::{Adoption, App, HostName, Location, MemoryBytes, SetAside};
use pontoon_proto::Transfer;
use pontoon_proto::volumes::Folders;
use tokio::time::{Instant, sleep};

use super::Listings;
use crate::apps::host_files;
use crate::data::volumes::attempt::Attempt;
use crate::data::volumes::streams::drain;
use crate::sessions::send_to_host;

/// A servo is gone only after its agent has compared all its files with their copies.
const STOP_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const ASK_EVERY: Duration = Duration::from_secs(1);

impl Attempt<'_> {
    /// Returns its last step.
    pub(in crate::data::volumes) async fn adopt(&self, adoption: &Adoption) -> io::Result<TaskStep> {
        let to = adoption.to.as_ref().ok_or_else(|| io::Error::other("no host was chosen"))?;
        let (state, app) = self.app_of(adoption)?;
        let hosts = adoption::hosts_to_ask(&state, &app, adoption);
        let found = self.find(adoption, &hosts, true).await?;
        let (state, app) = self.app_of(adoption)?;
        let has_none = found.values().all(|host| host.in_servos.is_empty());
        if has_none && adoption::taken(&state, &app, adoption).is_empty() {
            return Ok(TaskStep::Adopted(found));
        }
        self.check_room_on(to, &found).await?;
        self.bring_copies(adoption, &hosts, found).await?;
        self.step(TaskStep::Halt).await?;
        self.until("stopping the servos", STOP_TIMEOUT, |state| adoption::is_stopped(state, adoption).then_some(()))
            .await?;
        self.bring_copies(adoption, &hosts, self.find_when_removed(adoption, &hosts).await?).await?;
        self.step(TaskStep::AddVolumes).await?;
        let (state, app) = self.app_of(adoption)?;
        let folder = format!("{}/replaced-{}", SetAside::PARENT, self.number);
        let replaced = Box::new(SetAside { folder, app: app.id, at: self.copier.feed.now(), ..SetAside::default() });
        let merge = Transfer::MergeWritten { moves: adoption::moves(&state, &app, adoption), replaced };
        drain(self.copier.tunnels.open(to, merge).await?.into_bytes()).await?;
        Ok(TaskStep::Adopted([(to.clone(), host_files::find(&self.copier.tunnels, &app, to, false).await?)].into()))
    }

    fn app_of(&self, adoption: &Adoption) -> io::Result<(Arc<State>, Arc<App>)> {
        let state = self.copier.feed.snapshot();
        let app = state.app(&adoption.app).cloned().ok_or_else(|| io::Error::other("the app is gone"))?;
        Ok((state, app))
    }

    /// Asks the hosts, and records their copies. Fails if one that is needed could not be made.
    async fn find(&self, adoption: &Adoption, hosts: &BTreeSet<HostName>, copies: bool) -> io::Result<Listings> {
        let (_, app) = self.app_of(adoption)?;
        let answers =
            try_join_all(hosts.iter().map(|host| host_files::find(&self.copier.tunnels, &app, host, copies))).await?;
        let found = Listings::from_iter(hosts.iter().cloned().zip(answers));
        self.step(TaskStep::Found(found.clone())).await?;
        let (state, app) = self.app_of(adoption)?;
        let mut taken = adoption::taken(&state, &app, adoption).into_iter();
        match taken.find_map(|(host, copy)| Some((host, copy.servo, copy.error.as_ref()?))) {
            Some((host, servo, why)) => {
                Err(io::Error::other(format!("host {host} keeps the container of {servo}, as it cannot copy {why}")))
            }
            None => Ok(found),
        }
    }

    /// The state does not show when the container of a forgotten servo is gone.
    async fn find_when_removed(&self, adoption: &Adoption, hosts: &BTreeSet<HostName>) -> io::Result<Listings> {
        let until = Instant::now() + STOP_TIMEOUT;
        loop {
            let found = self.find(adoption, hosts, false).await?;
            let (state, app) = self.app_of(adoption)?;
            let mut servos = found.values().flat_map(|host| host.in_servos.keys().copied());
            match servos.find(|servo| adoption::is_forgotten(&state, &app, *servo)) {
                None => return Ok(found.clone()),
                Some(servo) if Instant::now() > until => {
                    return Err(io::Error::other(format!("{servo} does not stop")));
                }
                Some(_) => sleep(ASK_EVERY).await,
            }
        }
    }

    /// Before the app is stopped for a host that cannot take what servos on others have.
    async fn check_room_on(&self, to: &HostName, found: &Listings) -> io::Result<()> {
        let elsewhere = found.iter().filter(|(host, _)| *host != to).flat_map(|(_, found)| found.in_servos.values());
        let needed: MemoryBytes = elsewhere.flatten().map(|place| place.size).sum();
        if needed == MemoryBytes(0) {
            return Ok(());
        }
        let reports = self.copier.usage.of_all(self.copier.own, &self.copier.peers).await;
        match reports.iter().find(|report| report.host == *to && report.usage.disk_free < needed) {
            Some(_) => Err(io::Error::other(format!("host {to} has no room for {needed}; free some space there"))),
            None => Ok(()),
        }
    }

    /// Moves the copies that other hosts have to the host of the volumes.
    async fn bring_copies(&self, adoption: &Adoption, hosts: &BTreeSet<HostName>, found: Listings) -> io::Result<()> {
        let ((state, app), tunnels) = (self.app_of(adoption)?, &self.copier.tunnels);
        let Some((to, there)) = adoption.to.as_ref().and_then(|to| found.get_key_value(to)) else { return Ok(()) };
        let mut away = adoption::taken(&state, &app, adoption);
        away.retain(|(from, _)| *from != to);
        for (from, copy) in &away {
            // An earlier attempt may have sent it, and failed to delete it.
            if there.set_aside.iter().all(|other| other.folder != copy.folder) {
                let folders = Folders::from([("files".to_owned(), copy.folder.clone())]);
                let sink =
                    tunnels.open(to, Transfer::Unpack { folders: folders.clone(), bytes: copy.size().0 }).await?;
                let files =
                    tunnels.open(from, Transfer::Pack { app: app.name.clone(), folders, stopped: false }).await?;
                send_to_host(files.into_bytes(), sink).await?;
            }
            self.copier.delete(&Location::on(from, copy.folder.clone())).await?;
        }
        if away.is_empty() { Ok(()) } else { self.find(adoption, hosts, false).await.map(drop) }
    }
}
