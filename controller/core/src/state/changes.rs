//! The rows that an entry changed. The event stream of the API is made from them.

use std::sync::Arc;

use pontoon_model::{
    AccessRow, App, AppName, Balancer, BalancerName, Build, BuildId, Certificate, Controller, ControllerId, Deployment,
    DeploymentId, Digest, Domain, DomainRow, Host, HostName, OrderRow, PortRow, ProcessName, Release, ReleaseNumber,
    Servo, ServoId, SideReleasesRow, TrafficRow,
};

use super::{Settings, State};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)]
pub enum RowKey {
    App(AppName),
    Release(AppName, ReleaseNumber),
    Build(BuildId),
    Deployment(DeploymentId),
    Servo(ServoId),
    Host(HostName),
    Balancer(BalancerName),
    Controller(ControllerId),
    Certificate(Digest),
    /// The certificate order for a host name.
    Order(String),
    Domain(Domain),
    /// Traffic settings of an app, if they differ from the defaults.
    Traffic(AppName),
    /// Access settings of an app, if it has any.
    Access(AppName),
    /// The balancer port of a process type.
    Port(AppName, ProcessName),
    /// The side releases of an app.
    SideRelease(AppName),
    /// Settings and feature level of the cluster.
    Cluster,
}

/// A row as an entry left it.
#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs)]
pub enum Row {
    App(Arc<App>),
    Release(Arc<Release>),
    Build(Arc<Build>),
    Deployment(Arc<Deployment>),
    Servo(Arc<Servo>),
    Host(Arc<Host>),
    Balancer(Arc<Balancer>),
    Controller(Arc<Controller>),
    Certificate(Arc<Certificate>),
    Order(Arc<OrderRow>),
    Domain(Arc<DomainRow>),
    Traffic(Arc<TrafficRow>),
    Access(Arc<AccessRow>),
    Port(Arc<PortRow>),
    SideRelease(Arc<SideReleasesRow>),
    /// Settings and feature level of the cluster.
    Cluster(Settings, u32),
}

#[derive(Debug, Clone, PartialEq)]
pub struct Change {
    pub key: RowKey,
    /// The new row; `None` if it was removed.
    pub row: Option<Row>,
    /// The app of a removed row, if the key does not contain it.
    pub was_of: Option<AppName>,
}

impl Change {
    /// The app that the row belongs to; `None` for rows of the cluster.
    pub fn app(&self) -> Option<&AppName> {
        match (&self.key, &self.row) {
            (RowKey::App(app) | RowKey::Release(app, _) | RowKey::Traffic(app) | RowKey::Access(app), _) => Some(app),
            (RowKey::Port(app, _) | RowKey::SideRelease(app), _) => Some(app),
            (_, Some(Row::Build(row))) => Some(&row.app),
            (_, Some(Row::Deployment(row))) => Some(&row.app),
            (_, Some(Row::Servo(row))) => Some(&row.app),
            (_, Some(Row::Domain(row))) => Some(&row.app),
            _ => self.was_of.as_ref(),
        }
    }
}

/// The rows that the newest entry wrote, in that order. This is not part of the state: it is ignored when states are compared,
/// and a clone starts empty.
#[derive(Debug, Default)]
pub(crate) struct Touched(Vec<Change>);

impl Clone for Touched {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for Touched {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Touched {
    pub(crate) fn put(&mut self, key: RowKey, row: Row) {
        self.0.push(Change { key, row: Some(row), was_of: None });
    }

    /// Records a removed row; `was_of` as in [`Change`].
    pub(crate) fn remove(&mut self, key: RowKey, was_of: Option<AppName>) {
        self.0.push(Change { key, row: None, was_of });
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

impl State {
    /// Goes on with `trial`, a clone that a command has changed. The rows that earlier commands of the entry wrote stay noted.
    pub(crate) fn adopt(&mut self, mut trial: Self) {
        self.touched.0.append(&mut trial.touched.0);
        trial.touched = std::mem::take(&mut self.touched);
        // No command changes the answers, and their clone would have to index them all again.
        trial.answers = std::mem::take(&mut self.answers);
        *self = trial;
    }

    /// The rows that the newest entry changed, each once, ordered by table and key. Call this before the next entry is applied.
    pub fn take_changes(&mut self) -> Vec<Change> {
        let mut changes = std::mem::take(&mut self.touched).0;
        // The sort is stable, so the last change of a row stays last, and that one is kept.
        changes.sort_by(|a, b| a.key.cmp(&b.key));
        changes.dedup_by(|later, kept| {
            let same = later.key == kept.key;
            if same {
                std::mem::swap(later, kept);
            }
            same
        });
        changes
    }
}
