//! The leader's part in the stream to a replica: it asks the host of the volumes, and records what that says. A host
//! that does not answer changes nothing, since its replica may be about to take over.

use std::io;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use pontoon_core::State;
use pontoon_core::command::{AdvanceReplica, ReplicaStep, StreamEvent};
use pontoon_core::data::volume_replica::{self, stream::needs_confirmation};
use pontoon_core::level::STREAMS;
use pontoon_kit::next_tick;
use pontoon_model::{AppName, HostName, HostState, Streaming, VolumesRow, wire};
use pontoon_proto::Purpose;
use pontoon_proto::volumes::{StreamAnswer, StreamQuestion};
use tokio::time::sleep;

use super::Copier;
use super::replica::keep_running;
use super::task::POLL;

/// Between two checks of whether a confirmation is due.
const CONFIRMATION_POLL: Duration = Duration::from_secs(1);

pub(super) async fn follow_streams(copier: &Copier) {
    let wanted = |state: &State| {
        let key = |row: &VolumesRow| {
            let streaming = &volume_replica::current(state, &row.app)?.streaming;
            let is_followed =
                state.host_is(&row.host, HostState::Up) && !volume_replica::is_failing_over(state, &row.app);
            // A tunnel to a former agent may take long to fail.
            let start = state.host(&row.host)?.incarnation;
            Some((row.app.clone(), row.host.clone(), streaming.id().filter(|_| is_followed)?, start))
        };
        state.volumes().filter_map(|row| key(row)).collect()
    };
    keep_running(copier, wanted, |copier, (app, host, id, _)| async move {
        let stream = Stream { copier: &copier, app: &app, host: &host, id };
        if let Err(error) = stream.follow().await {
            tracing::debug!(%app, %host, %error, "cannot follow the stream to a replica; retrying");
            next_tick(POLL).await;
        }
    })
    .await;
}

pub(super) struct Stream<'a> {
    pub(super) copier: &'a Copier,
    pub(super) app: &'a AppName,
    /// That of the volumes.
    pub(super) host: &'a HostName,
    pub(super) id: u64,
}

impl Stream<'_> {
    /// Takes it into sync, and returns once it has ended.
    async fn follow(&self) -> io::Result<()> {
        loop {
            let streaming =
                self.copier.feed.look(|state| Some(volume_replica::current(state, self.app)?.streaming.clone()));
            let event = match streaming.filter(|streaming| streaming.id() == Some(self.id)) {
                None => return Ok(()),
                Some(Streaming::Starting { .. }) => {
                    self.expect(StreamQuestion::CaughtUp, |_| StreamEvent::CaughtUp).await?
                }
                Some(Streaming::Joining { .. }) => self.confirm(StreamQuestion::Confirm).await?,
                Some(_) => tokio::select! {
                    failed = self.watch() => failed?,
                    confirmed = self.confirm_when_due() => confirmed?,
                },
            };
            self.record(event).await?;
        }
    }

    async fn watch(&self) -> io::Result<StreamEvent> {
        let ended = |_| StreamEvent::Failed { why: "it has ended".into(), worked_until: None };
        self.expect(StreamQuestion::Watch, ended).await
    }

    async fn confirm_when_due(&self) -> io::Result<StreamEvent> {
        while !self.copier.feed.look(|state| needs_confirmation(state, self.app, self.copier.feed.now())) {
            sleep(CONFIRMATION_POLL).await;
        }
        let is_confirmed = |event: &StreamEvent| matches!(event, StreamEvent::Confirmed { .. });
        match self.copier.with_serials(self.app, self.confirm(StreamQuestion::Confirm), is_confirmed).await {
            // The serials need both hosts, and the watch must go on without them.
            Err(_) => self.confirm(StreamQuestion::Confirm).await,
            confirmed => confirmed,
        }
    }

    pub(super) async fn confirm(&self, question: StreamQuestion) -> io::Result<StreamEvent> {
        let at = self.copier.feed.now();
        self.expect(question, |is_strict| StreamEvent::Confirmed { at, is_strict }).await
    }

    async fn expect(&self, question: StreamQuestion, yes: impl FnOnce(bool) -> StreamEvent) -> io::Result<StreamEvent> {
        let asked_at = self.copier.feed.now();
        Ok(match self.ask(question).await? {
            StreamAnswer::Yes { is_strict } => yes(is_strict),
            StreamAnswer::Failed { why, worked_for } => {
                StreamEvent::Failed { why, worked_until: worked_for.map(|time| asked_at.plus(time)) }
            }
            StreamAnswer::Unavailable { why } => StreamEvent::Failed { why, worked_until: None },
        })
    }

    async fn ask(&self, question: StreamQuestion) -> io::Result<StreamAnswer> {
        let purpose = Purpose::AskStream { app: self.app.clone(), id: self.id, question };
        let answer = self.copier.tunnels.open_for(self.host, purpose).await?.into_bytes();
        wire::decode(&answer.map_ok(Vec::from).try_concat().await?).map_err(io::Error::other)
    }

    pub(super) async fn record(&self, event: StreamEvent) -> io::Result<()> {
        let step = ReplicaStep::Stream { id: self.id, event: event.clone() };
        self.copier.commit(AdvanceReplica { app: self.app.clone(), step }).await?;
        if let StreamEvent::Failed { why, .. } = event {
            tracing::warn!(app = %self.app, why, "an app goes on without waiting for the replica of its volumes");
        }
        Ok(())
    }

    /// What follows the update that has this stream's id. `None` while the cluster or a host cannot have streams.
    pub(super) async fn after_update(&self, replica: &HostName) -> io::Result<Option<Streaming>> {
        let can_stream = |state: &State| {
            let has_level = |host| state.host(host).is_some_and(|host| host.facts.level >= STREAMS);
            state.feature_level() >= STREAMS && has_level(self.host) && has_level(replica)
        };
        if !self.copier.feed.look(can_stream) {
            return Ok(None);
        }
        Ok(Some(match self.ask(StreamQuestion::Exists).await? {
            StreamAnswer::Yes { .. } => Streaming::Starting { id: self.id },
            StreamAnswer::Failed { why, .. } => Streaming::Alone { why, was_in_sync: false },
            StreamAnswer::Unavailable { why } => Streaming::Unavailable { why },
        }))
    }
}
