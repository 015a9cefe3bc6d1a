//! Fits an app's mirror to its orders and its containers.
//!
//! A folder is mounted or unmounted only while no container has it: two that saw it in different ways would not share
//! their locks.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use bollard::models::ContainerInspectResponse;
use bollard::query_parameters::ListContainersOptionsBuilder;
use futures_util::future::try_join_all;
use pontoon_mirror::rules::GroupNetwork;
use pontoon_model::{AppName, CollectMap, ServoId};
use pontoon_proto::mirror::{MirrorRequest, MirrorStatus};
use pontoon_proto::volumes::Folders;

use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::containers::host_access::HOST_NETWORK;
use crate::runtime::docker::containers::labels;
use crate::runtime::mirrors::{Client, Known, gate_rules, is_mirrored};

const UNSEEN_BY_AGENT: &str =
    "mounts do not reach its agent; run `mount --make-rshared /` on its host, and restart both";
const UNSEEN_BY_DOCKER: &str = "Docker does not see the mounts of its host; run Docker in the host's mount namespace";

struct Running {
    servo: ServoId,
    pid: u32,
    container: ContainerInspectResponse,
}

impl Running {
    fn has(&self, folder: &Path) -> bool {
        self.container.mounts.iter().flatten().any(|mount| mount.source.as_deref().map(Path::new) == Some(folder))
    }

    /// How many of its mounts are those of a mirror. `None` if it has exited.
    fn mirrored_mounts(&self) -> Option<usize> {
        let table = fs::read(format!("/proc/{}/mountinfo", self.pid)).ok().filter(|table| !table.is_empty())?;
        let kind = format!(" - {} ", pontoon_mirror::FILE_SYSTEM);
        Some(String::from_utf8_lossy(&table).lines().filter(|line| line.contains(&kind)).count())
    }

    fn group_network(&self) -> Option<GroupNetwork> {
        let labels = self.container.config.as_ref()?.labels.as_ref()?;
        let network = self.container.network_settings.as_ref()?.networks.as_ref()?.values().next()?;
        let (gateway, prefix) = (network.gateway.as_ref()?.parse().ok()?, network.ip_prefix_len?);
        labels::group(labels).map(|_| GroupNetwork { gateway, prefix })
    }
}

impl DockerRuntime {
    /// See [`crate::runtime::Runtime::tend_mirror`].
    pub(in crate::runtime::docker) async fn lock_and_fit_mirror(&self, app: &AppName) -> io::Result<()> {
        self.fit_mirror(app, &mut *self.mirrors.lock(app).await).await
    }

    pub(super) async fn fit_mirror(&self, app: &AppName, known: &mut Known) -> io::Result<()> {
        if !self.mirrors.has_or_needs(app) {
            return Ok(());
        }
        let client = self.mirrors.client(app)?;
        let (mut status, orders) = (self.running_mirror(app, &client).await?, self.mirrors.orders_of(app));
        if let Some(orders) = &orders {
            status = client.ask(&MirrorRequest::Hold(orders.hold())).await?;
        }
        known.gated.retain(|pid| status.gated.contains(pid));
        let (is_orphan, wanted) = (orders.is_none(), orders.unwrap_or_default().folders);
        let running = self.running_of(app).await?;
        let fitting = async {
            let status = self.fit_mounts(&client, known, &wanted, &status.mounted, &running).await?;
            if wanted.is_empty() {
                return self.wind_down(app, status, is_orphan).await;
            }
            if status.mounted != wanted {
                return Err(io::Error::other(why_unmounted(app, known, &running)));
            }
            known.failed_mount = None;
            self.fit_gates(&client, known, &running).await
        };
        let fitted = fitting.await;
        if let (Err(why), Some(stream)) = (&fitted, status.stream) {
            client.ask(&MirrorRequest::End { stream: stream.id, why: why.to_string() }).await?;
        }
        fitted
    }

    /// Starts one if there is none.
    async fn running_mirror(&self, app: &AppName, client: &Client) -> io::Result<MirrorStatus> {
        match client.ask(&MirrorRequest::Status).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                tracing::error!(%app, "the mirror of an app's volumes has died; restarting the servos that use it");
                self.kill_users_of_mirror(app).await?;
            }
            answer => return answer,
        }
        self.mirrors.start(app)?;
        let status = client.ask(&MirrorRequest::Status).await;
        status.map_err(|error| io::Error::other(format!("its mirror does not start ({error}); see the agent's log")))
    }

    /// Without it, they have neither their files nor a way out for their answers.
    async fn kill_users_of_mirror(&self, app: &AppName) -> io::Result<()> {
        let kill_if_user =
            async |one: Running| match one.mirrored_mounts() > Some(0) || gate_rules::exist(one.pid).await {
                true => self.stop_servo(one.servo, Duration::ZERO).await.map_err(io::Error::other),
                false => Ok(()),
            };
        try_join_all(self.running_of(app).await?.into_iter().map(kill_if_user)).await.map(drop)
    }

    async fn fit_mounts(
        &self,
        client: &Client,
        known: &mut Known,
        wanted: &Folders,
        mounted: &Folders,
        running: &[Running],
    ) -> io::Result<MirrorStatus> {
        let path = |folder: &String| self.settings.volumes.join(folder);
        let is_used = |folder: &String| running.iter().any(|one| one.has(&path(folder)));
        let is_possible = |(name, folder): &(&String, &String)| {
            let is_free = || !is_used(folder) && path(folder).is_dir();
            known.cannot_mount.is_none() && (mounted.get(*name) == Some(folder) || is_free())
        };
        let all = wanted.iter().filter(is_possible).chain(mounted.iter().filter(|(_, folder)| is_used(folder)));
        let all = all.map(|(name, folder)| (name.clone(), folder.clone())).collect_map();
        let status = client.ask(&MirrorRequest::Mount(all)).await;
        let status = status.inspect_err(|error| known.failed_mount = Some(error.to_string()))?;

        // Whoever has the folder below changes files that the mount has cached.
        let has_folder_below = |one: &&Running| {
            let used = status.mounted.values().filter(|folder| one.has(&path(folder))).count();
            one.mirrored_mounts().is_some_and(|mirrored| mirrored < used)
        };
        if let Some(one) = running.iter().find(has_folder_below) {
            // Any other one was just starting when the orders came.
            known.cannot_mount = self.has_mirror_gate(one.servo).then_some(UNSEEN_BY_DOCKER);
        } else if status.mounted.values().any(|folder| !is_mirrored(&path(folder))) {
            known.cannot_mount = Some(UNSEEN_BY_AGENT);
        } else {
            return Ok(status);
        }
        client.ask(&MirrorRequest::Mount(Folders::new())).await
    }

    async fn fit_gates(&self, client: &Client, known: &mut Known, running: &[Running]) -> io::Result<()> {
        for one in running {
            if known.gated.contains(&one.pid) {
                continue;
            }
            match self.add_gate_to(one, client).await {
                Ok(()) => drop(known.gated.insert(one.pid)),
                Err(_) if one.mirrored_mounts().is_none() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn add_gate_to(&self, one: &Running, client: &Client) -> io::Result<()> {
        let network = one.container.host_config.as_ref().and_then(|config| config.network_mode.as_deref());
        if network == Some(HOST_NETWORK) {
            return Err(io::Error::other("the answers of a servo on the network of its host cannot be held"));
        }
        let queue = client.ask(&MirrorRequest::Gate { pid: one.pid }).await;
        queue.map_err(|error| io::Error::other(format!("its host cannot queue packets (nfnetlink_queue): {error}")))?;
        gate_rules::add(one.pid, one.group_network()).await.map_err(io::Error::other)?;
        // An earlier run of the agent may have left it waiting.
        self.set_mirror_gate(one.servo, true)
    }

    /// Ends a mirror that is no longer wanted, once no container needs it.
    async fn wind_down(&self, app: &AppName, status: MirrorStatus, is_orphan: bool) -> io::Result<()> {
        // Nobody will ever release what it holds.
        let is_stuck = is_orphan && status.hold.is_some();
        if !status.mounted.is_empty() || (!status.gated.is_empty() && !is_stuck) {
            return Ok(());
        }
        self.kill_users_of_mirror(app).await?;
        self.mirrors.stop(app).await
    }

    async fn running_of(&self, app: &AppName) -> io::Result<Vec<Running>> {
        let options = ListContainersOptionsBuilder::default().filters(&self.servo_filter()).build();
        let listed = self.engine.list_containers(Some(options)).await.map_err(io::Error::other)?;
        let labels = listed.iter().filter_map(|one| one.labels.as_ref());
        let own = labels.filter(|labels| labels::answers_for(labels).as_ref() == Some(app));
        let mut running = Vec::new();
        for servo in BTreeSet::from_iter(own.filter_map(labels::servo)) {
            let Some(container) = self.inspect(servo).await.map_err(io::Error::other)? else { continue };
            let pid = container.state.as_ref().and_then(|state| u32::try_from(state.pid?).ok());
            running.extend(pid.filter(|pid| *pid > 0).map(|pid| Running { servo, pid, container }));
        }
        Ok(running)
    }

    /// Once the agent's servos are gone for good.
    pub(in crate::runtime::docker) async fn stop_mirrors(&self) {
        self.mirrors.orders.send_replace(Default::default());
        for app in self.mirrors.apps() {
            if let Err(error) = self.lock_and_fit_mirror(&app).await {
                tracing::warn!(%app, %error, "cannot stop the mirror of an app's volumes");
            }
        }
    }
}

fn why_unmounted(app: &AppName, known: &Known, running: &[Running]) -> String {
    let restart = restart_of(app, running);
    match (known.cannot_mount, &known.failed_mount) {
        (Some(why), _) => why.to_owned(),
        (None, Some(error)) => format!("its host cannot capture changes ({error}); fix that, and then run {restart}"),
        (None, None) => format!("its servos have run since before their changes could be captured; run {restart}"),
    }
}

/// A restart replaces one servo after the other, so it frees only a folder that has a single one.
fn restart_of(app: &AppName, running: &[Running]) -> String {
    let app_of = |one: &Running| Some(labels::origin(one.container.config.as_ref()?.labels.as_ref()?)?.app);
    match running {
        [only] if app_of(only).as_ref() == Some(app) => format!("`pontoon restart --app {app}`"),
        _ => format!("`pontoon volume failover --app {app}`, which restarts them on the replica without a loss"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_mount_stays_the_reason_once_the_servos_run_without_it() {
        let why = |known| why_unmounted(&"shop".parse().unwrap(), &known, &[]);
        assert!(why(Known::default()).starts_with("its servos have run since before"));
        let failed = Known { failed_mount: Some("cannot open /dev/fuse".into()), ..Known::default() };
        assert!(why(failed).starts_with("its host cannot capture changes (cannot open /dev/fuse); fix that"));
    }
}
