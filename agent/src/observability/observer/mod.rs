//! Looks at each running servo for signs that its app does not work (decision 0066). Nothing here affects its status.

mod connections;
mod exposed;
mod html;
mod inspection;
mod output;
mod page;
mod visitor;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::{clock, next_tick};
use pontoon_model::{ServoId, ServoSpec, ServoStatus, Timestamp, Written};
use pontoon_proto::USAGE_EVERY;
use pontoon_proto::observed::{OTHER_VERSIONS, Observed, Symptom};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::host::folder::Folder;
use crate::runtime::set_aside::listed;
use crate::runtime::written::Extent;
use crate::runtime::{Insides, Runtime};
use connections::Connections;
pub(crate) use inspection::Observers;
use output::Output;
pub(crate) use page::is_installer;
use visitor::Visitor;

/// Between two looks at the sockets of a servo that is not ready yet.
const WHILE_STARTING: Duration = Duration::from_secs(1);
/// Between two visits of its page.
const VISITS_WHILE_STARTING: Duration = Duration::from_secs(5);
/// How long it stays known why a servo never became ready.
const FAILURE_KEPT: Duration = Duration::from_hours(1);
/// How long it stays known what a servo has written, while it stops and its files are copied.
const UNTIL_SET_ASIDE: Duration = Duration::from_mins(1);
/// A page with symptoms is visited again at doubling intervals, up to this one.
const LONGEST_BETWEEN_VISITS: Duration = Duration::from_mins(10);
/// The search for written files runs with every look, so it must stay cheap.
const MOST_ENTRIES: usize = 2_000;
/// Of places and of addresses, in a report.
const MOST_NAMED: usize = 8;

pub(crate) type Observations = BTreeMap<ServoId, Observed>;

pub(crate) struct Observer {
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) spec: ServoSpec,
    /// As for its health check.
    pub(crate) address: Option<SocketAddr>,
    /// Closed when its process has ended.
    pub(crate) status: watch::Receiver<ServoStatus>,
    pub(crate) all: watch::Sender<Observations>,
}

/// The last visit of a servo's first page.
struct Visit {
    symptoms: BTreeSet<Symptom>,
    status: ServoStatus,
    /// The databases that it had written, any new one of which it might serve.
    databases: Vec<String>,
    at: Instant,
    pause: Duration,
}

impl Observer {
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut status, mut last) = (self.status.clone(), Observed::default());
        tokio::select! {
            () = self.observe(&mut last) => {}
            _ = status.wait_for(|_| false) => {}
        }
        if last.since.is_none() && !last.symptoms.is_empty() {
            sleep(FAILURE_KEPT).await;
        } else if !last.written.is_empty() {
            sleep(UNTIL_SET_ASIDE).await;
        }
        // The servo may have been started again, with another observer.
        let id = self.spec.id;
        self.all.send_if_modified(|all| all.get(&id) == Some(&last) && all.remove(&id).is_some());
    }

    fn publish(&self, last: &mut Observed, observed: Observed) {
        *last = Observed { deployment: self.spec.deployment, ..observed };
        self.all.send_if_modified(|all| {
            let before = all.insert(self.spec.id, last.clone()).unwrap_or_default();
            // The rest can wait for the next report.
            (before.since, &before.symptoms, before.written.len()) != (last.since, &last.symptoms, last.written.len())
        });
    }

    /// Never returns.
    async fn observe(&self, last: &mut Observed) {
        let Some(insides) = self.insides().await.map(Arc::new) else {
            self.publish(last, Observed { since: Some(now()), ..Observed::default() });
            return std::future::pending().await;
        };
        // Unattended restarts rely on this, and the first visit may take long.
        let (written, _) = self.files(&insides).await;
        self.publish(last, Observed { written, ..Observed::default() });
        let mut connections = Connections::watch(&self.spec, &insides).await;
        self.observe_start(last, &insides, &mut connections).await;
        insides.writable.has_started(now());
        let (mut output, mut visit) = (Output::new(now()), None);
        let source = insides.process.as_ref().and_then(|process| Folder::open(process.join("cwd")).ok());
        let migrate_command = source.and_then(|source| pontoon_source::migrations::command(&|path| source.has(path)));
        loop {
            let has_failed = visit.as_ref().is_some_and(Visit::has_failed);
            let visit = self.visit_if_due(&mut visit, &insides, &last.written).await;
            if has_failed && !visit.has_failed() {
                output.forget(now());
            }
            output.read(&*self.runtime, self.spec.id, insides.log.as_deref()).await;
            let (written, mut symptoms) = self.files(&insides).await;
            symptoms.extend(visit.symptoms.iter().cloned().chain(output.symptoms(visit.has_failed(), now())));
            symptoms.extend(connections.refused());
            self.drop_own_databases(&mut symptoms).await;
            let observed = Observed {
                since: last.since.or(Some(now())),
                symptoms,
                unused_names: connections.unused_names(),
                written,
                migrate_command: migrate_command.map(str::to_owned),
                ..Observed::default()
            };
            self.publish(last, observed);
            next_tick(USAGE_EVERY).await;
        }
    }

    /// Returns when the servo is up.
    async fn observe_start(&self, last: &mut Observed, insides: &Arc<Insides>, connections: &mut Connections) {
        let looking = async {
            let (mut page, mut visited_at) = (None, Instant::now());
            loop {
                sleep(WHILE_STARTING).await;
                let elsewhere = self.wrong_address().await;
                let symptoms = elsewhere.into_iter().chain(connections.refused()).chain(page.clone()).collect();
                self.publish(last, Observed { symptoms, written: self.files(insides).await.0, ..Observed::default() });
                if page.is_none() && visited_at.elapsed() >= VISITS_WHILE_STARTING {
                    (page, visited_at) = (self.failing_page().await, Instant::now());
                }
            }
        };
        let mut status = self.status.clone();
        tokio::select! {
            () = looking => {}
            true = async { status.wait_for(ServoStatus::is_up).await.is_ok() } => {}
        }
        self.publish(last, Observed { written: last.written.clone(), ..Observed::default() });
    }

    /// Whether its health check asks for its first page.
    fn expects_page(&self) -> bool {
        self.spec.health.path.is_none() && self.spec.health_command.is_none()
    }

    fn downloads(&self) -> &str {
        self.spec.env.get(exposed::DOWNLOADS).map_or("", String::as_str)
    }

    /// With 502 and 503, apps say that they are still starting.
    async fn failing_page(&self) -> Option<Symptom> {
        if !self.expects_page() {
            return None;
        }
        let symptoms = page::visit(&Visitor::new(self.address?, self.spec.check_host.as_ref()?), false).await;
        symptoms.into_iter().find(|symptom| matches!(symptom, Symptom::PageFails { status: 500, .. }))
    }

    async fn insides(&self) -> Option<Insides> {
        loop {
            match self.runtime.insides(&self.spec).await {
                Ok(insides) => return insides,
                Err(_) => sleep(USAGE_EVERY).await,
            }
        }
    }

    async fn wrong_address(&self) -> Option<Symptom> {
        let (true, Some(wanted)) = (self.spec.listens, self.address) else { return None };
        let addresses = BTreeSet::from_iter(self.runtime.listeners(self.spec.id).await?);
        let is_reached =
            |own: &SocketAddr| *own == wanted || (own.port() == wanted.port() && own.ip().is_unspecified());
        if addresses.is_empty() || addresses.iter().any(is_reached) {
            return None;
        }
        let addresses = addresses.into_iter().take(MOST_NAMED).collect();
        Some(Symptom::ListensElsewhere { port: wanted.port(), addresses })
    }

    /// A container may bring its own database, which was only late to start.
    async fn drop_own_databases(&self, symptoms: &mut BTreeSet<Symptom>) {
        if symptoms.iter().any(|symptom| matches!(symptom, Symptom::LocalDatabase { .. })) {
            for own in self.runtime.listeners(self.spec.id).await.unwrap_or_default() {
                symptoms.remove(&Symptom::LocalDatabase { port: own.port() });
            }
        }
    }

    async fn visit_if_due<'a>(&self, last: &'a mut Option<Visit>, insides: &Insides, written: &[Written]) -> &'a Visit {
        let status = self.status.borrow().clone();
        let databases = Vec::from_iter(written.iter().filter_map(|place| place.database.clone()));
        let pause = last.as_ref().map_or(USAGE_EVERY / 2, |last| (last.pause * 2).min(LONGEST_BETWEEN_VISITS));
        let is_current = |last: &Visit| {
            let has_fault = last.symptoms.iter().any(|symptom| *symptom != Symptom::InsistsOnHttps);
            let may_differ = has_fault || last.databases != databases;
            last.status == status && !(may_differ && last.at.elapsed() >= last.pause)
        };
        if let Some(current) = last.take().filter(is_current) {
            return last.insert(current);
        }
        let mut symptoms = BTreeSet::new();
        if let (Some(address), Some(host)) = (self.address, &self.spec.check_host) {
            let visitor = Visitor::new(address, host);
            let expects_page = self.expects_page();
            let files = exposed::probe(&visitor, insides, self.downloads());
            let (page, files) = tokio::join!(page::visit(&visitor, expects_page), files);
            symptoms.extend(page.into_iter().chain(files));
            symptoms.extend(page::visit_with_http(&visitor).await);
        }
        last.insert(Visit { symptoms, status, databases, at: Instant::now(), pause })
    }

    async fn files(&self, insides: &Arc<Insides>) -> (Vec<Written>, BTreeSet<Symptom>) {
        let (insides, volumes) = (Arc::clone(insides), Vec::from_iter(self.spec.volumes.keys().cloned()));
        let search = move || {
            let root = insides.process.as_ref().and_then(|process| Folder::open(process.join("root")).ok());
            let mut written =
                listed(insides.writable.search(root.as_ref(), Extent::Entries(MOST_ENTRIES)).unwrap_or_default());
            written.truncate(MOST_NAMED);
            let has_versions =
                |volume: &String| root.as_ref().is_some_and(|root| root.has(Path::new(volume).join(OTHER_VERSIONS)));
            (
                written,
                volumes.into_iter().filter(has_versions).map(|volume| Symptom::OtherVersions { volume }).collect(),
            )
        };
        pontoon_kit::spawn_blocking(search).await.unwrap_or_default()
    }
}

impl Visit {
    fn has_failed(&self) -> bool {
        self.symptoms.iter().any(|symptom| matches!(symptom, Symptom::PageFails { status: 500.., .. }))
    }
}

fn now() -> Timestamp {
    Timestamp(clock::unix_millis())
}
