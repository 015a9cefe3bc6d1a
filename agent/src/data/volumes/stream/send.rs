//! Keeps each mirror of this host as its orders say, and carries its stream to the replica.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use pontoon_model::{AppName, MirrorOrders, StreamOrders, wire};
use pontoon_proto::blobs::PART_BYTES;
use pontoon_proto::mirror::{MirrorRequest, Resume};
use pontoon_proto::{Purpose, Tunnel, TunnelPart, TunnelRequest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::data::volumes::Volumes;
use crate::data::volumes::folder::flush_mapped;
use crate::runtime::mirrors::Mirrors;
use crate::traffic::internal::Internal;

/// Between two looks at a mirror. What an app has written through `mmap` is sent at that time.
const POLL: Duration = Duration::from_secs(1);
/// Between two attempts to fit a mirror to its orders, for which Docker is asked.
const RETRY: Duration = Duration::from_secs(5);
const RECONNECT: Duration = Duration::from_millis(250);
/// For the replica's first answer.
const RESUME_TIMEOUT: Duration = Duration::from_secs(10);

impl Volumes {
    pub(crate) async fn keep_mirrors(self, internal: Arc<Internal>) {
        let Some(mirrors) = self.runtime.mirrors() else { return self.shutdown.cancelled().await };
        let keeping = async {
            let (mut orders, mut tasks) = (mirrors.orders.subscribe(), BTreeMap::new());
            loop {
                tasks.retain(|_, task: &mut AbortOnDropHandle<()>| !task.is_finished());
                for app in mirrors.apps() {
                    let (volumes, mirrors, internal) = (self.clone(), Arc::clone(&mirrors), Arc::clone(&internal));
                    let keeper = Keeper { volumes, mirrors, internal, app: app.clone() };
                    tasks.entry(app).or_insert_with(|| AbortOnDropHandle::new(pontoon_kit::spawn(keeper.run())));
                }
                // Cannot fail, as `mirrors` has the sender.
                let _ = orders.changed().await;
            }
        };
        self.shutdown.run_until_cancelled(keeping).await;
    }
}

struct Keeper {
    volumes: Volumes,
    mirrors: Arc<Mirrors>,
    internal: Arc<Internal>,
    app: AppName,
}

impl Keeper {
    /// Returns once the app neither has a mirror nor needs one.
    async fn run(self) {
        let is_gone = Notify::new();
        let tending = async {
            while self.mirrors.has_or_needs(&self.app) {
                let orders = self.mirrors.orders_of(&self.app);
                self.pass_on_hold(orders.as_ref()).await;
                let fitted = self.volumes.runtime.tend_mirror(&self.app).await;
                let is_settled = fitted.is_ok() && self.mirrors.is_wanted(&self.app);
                tokio::select! {
                    () = self.until_changed(orders.clone(), Clone::clone) => {}
                    () = sleep(RETRY), if !is_settled => {}
                    () = is_gone.notified() => {}
                }
            }
        };
        tokio::select! {
            () = tending => {}
            () = self.carry_streams() => {}
            () = self.watch(&is_gone) => {}
        }
    }

    /// Answers are waiting for that, and tending may first wait for a container that starts.
    async fn pass_on_hold(&self, orders: Option<&MirrorOrders>) {
        if let (Some(orders), Ok(client)) = (orders, self.mirrors.client(&self.app)) {
            // Tending repeats it.
            let _ = client.ask(&MirrorRequest::Hold(orders.hold())).await;
        }
    }

    async fn until_changed<T: PartialEq>(&self, known: Option<T>, part: impl Fn(&MirrorOrders) -> T) {
        let mut orders = self.mirrors.orders.subscribe();
        // Cannot fail, as `self` has the sender.
        let _ = orders.wait_for(|all| all.get(&self.app).map(&part) != known).await;
    }

    /// Goes on while the mirror hangs, and with it a flush or the tending.
    async fn watch(&self, is_gone: &Notify) {
        let mut flushing: Option<JoinHandle<()>> = None;
        loop {
            sleep(POLL).await;
            let Ok(status) = self.mirrors.status_or_kill(&self.app).await else {
                is_gone.notify_waiters();
                continue;
            };
            if status.stream.is_none() || flushing.as_ref().is_some_and(|last| !last.is_finished()) {
                continue;
            }
            let (volumes, app) = (self.volumes.clone(), self.app.clone());
            let flush = pontoon_kit::spawn_blocking(move || flush_mapped(&volumes.paths(&status.mounted)?));
            flushing = Some(pontoon_kit::spawn(async move {
                // The folder below lacks those pages too, so the copies still agree.
                if let Err(error) = flush.await.map_err(io::Error::other).flatten() {
                    tracing::warn!(%app, %error, "cannot save what an app has written through mmap");
                }
            }));
        }
    }

    async fn carry_streams(&self) {
        let route = |orders: &MirrorOrders| orders.stream.clone().map(|stream| StreamOrders { hold: None, ..stream });
        loop {
            let known = self.mirrors.orders_of(&self.app).as_ref().map(route);
            let carrying = async {
                while let Some(Some(stream)) = &known
                    && let Err(error) = self.carry(stream).await
                {
                    tracing::debug!(app = %self.app, %error, "the stream to a replica was interrupted");
                    sleep(RECONNECT).await;
                }
                std::future::pending().await
            };
            tokio::select! {
                () = self.until_changed(known.clone(), route) => {}
                () = carrying => {}
            }
        }
    }

    /// Succeeds if the stream has ended for good.
    async fn carry(&self, StreamOrders { id, host, agent, folders, .. }: &StreamOrders) -> io::Result<()> {
        let client = self.mirrors.client(&self.app)?;
        if client.ask(&MirrorRequest::Status).await?.stream.is_none_or(|stream| stream.id != *id) {
            return Ok(());
        }
        let purpose = Purpose::Stream { from: self.volumes.host.clone(), folders: folders.clone(), id: *id };
        let request = TunnelPart::Request(TunnelRequest { host: host.clone(), purpose });
        let (tunnel, until_direct) = self.internal.reach_agent(host, *agent, request).await?;
        let Tunnel { sender, mut receiver } = tunnel.accepted().await?;
        let answer = timeout(RESUME_TIMEOUT, receiver.data()).await??.unwrap_or_default();
        let from = match wire::decode(&answer).map_err(io::Error::other)? {
            Resume::From(position) => position,
            Resume::Refused { why } => return client.ask(&MirrorRequest::End { stream: *id, why }).await.map(drop),
        };
        let (mut changes, mut reports) =
            client.open(&MirrorRequest::Connect { stream: *id, from }).await?.1.into_split();
        let sending = async {
            let mut part = BytesMut::new();
            loop {
                part.reserve(PART_BYTES);
                if (&mut changes).take(PART_BYTES as u64).read_buf(&mut part).await? == 0 {
                    return io::Result::Ok(());
                }
                sender.send(TunnelPart::Data(part.split().freeze())).await?;
            }
        };
        let reporting = async {
            while let Some(position) = receiver.data().await? {
                reports.write_all(&position).await?;
            }
            io::Result::Ok(())
        };
        tokio::select! {
            ended = sending => ended?,
            ended = reporting => ended?,
            // Answers must not depend on a controller.
            () = until_direct => {}
        }
        Err(io::ErrorKind::ConnectionAborted.into())
    }
}
