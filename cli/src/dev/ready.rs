//! Waits until the cluster can be used.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{anyhow, bail};
use pontoon_api::data::protection::{SecondCopies, SetSecondCopies};
use pontoon_api::states::HostState;
use pontoon_api::{App, Host, Status, call};
use pontoon_model::AppName;
use tokio::net::TcpStream;

use super::provision::ClusterFiles;
use crate::client::{Client, ClientError};
use crate::progress::Progress;

/// An election takes a second, but reading a large log from a slow SD card may take tens of seconds.
const READY_TIMEOUT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(100);

/// The state of the cluster when it is ready.
#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) status: Status,
    pub(super) hosts: Vec<Host>,
    pub(super) apps: Vec<App>,
    /// Apps that should answer, but do not yet.
    pub(super) starting: Vec<AppName>,
}

/// Waits for a leader, every host and every balancer.
pub(super) async fn until_ready(files: &ClusterFiles, progress: &Progress) -> anyhow::Result<Cluster> {
    let client = Client::new(&files.context)?.without_retries();
    let started = Instant::now();
    loop {
        let missing = match check(&client, files).await {
            Ok(Ok(cluster)) => return Ok(cluster),
            Ok(Err(missing)) => missing,
            Err(error @ (ClientError::Unreachable { .. } | ClientError::Unavailable { .. })) => {
                tracing::debug!(%error, "not yet");
                "a controller that answers".to_owned()
            }
            Err(error) => return Err(anyhow!(error)),
        };
        if started.elapsed() > READY_TIMEOUT {
            bail!("not ready after {} s: still waiting for {missing}", READY_TIMEOUT.as_secs());
        }
        progress.now(&format!("waiting for {missing}"));
        tokio::time::sleep(POLL).await;
    }
}

/// The cluster if it is ready, else the name of what is missing.
async fn check(client: &Client, files: &ClusterFiles) -> Result<Result<Cluster, String>, ClientError> {
    let status = client.send(call::show_status()).await?;
    if status.leader.is_none() {
        return Ok(Err("the controllers to elect a leader".into()));
    }
    let hosts = client.send(call::list_hosts()).await?;
    // A drained or full host has started too, and only the running cluster lets the user change that.
    let answers = |host: &Host| !matches!(host.state, HostState::Suspect | HostState::Lost);
    let up = |name: &String| hosts.iter().any(|host| host.name.as_str() == name && answers(host));
    if let Some(missing) = files.agents.iter().map(|file| &file.name).find(|name| !up(name)) {
        return Ok(Err(missing.clone()));
    }
    let balancers = client.send(call::list_balancers()).await?;
    let registered = |name: &String| balancers.iter().any(|one| one.name.as_str() == name);
    for (name, listen) in files.balancers.iter().map(|file| &file.name).zip(&files.listen) {
        // The registration may be from an earlier start, so check that it accepts connections.
        if !registered(name) || !accepts(*listen).await {
            return Ok(Err(name.clone()));
        }
    }
    // All its sites share one disk.
    if status.feature_level >= SecondCopies::LEVEL && client.send(call::show_second_copies()).await?.enabled {
        client.send(call::set_second_copies(&SetSecondCopies { enabled: false })).await?;
    }
    let apps = client.send(call::list_apps()).await?;
    Ok(Ok(Cluster { status, hosts, apps, starting: Vec::new() }))
}

async fn accepts(address: SocketAddr) -> bool {
    matches!(tokio::time::timeout(Duration::from_secs(1), TcpStream::connect(address)).await, Ok(Ok(_)))
}
