//! Says for every table of the state what the trash does with it.
//!
//! No pattern here, and none of [`AppTables`], has a `..`. So a new table does not compile until it is listed here, and
//! one with rows of apps not until it is both copied and restored.

use std::sync::Arc;

use imbl::OrdMap;
use pontoon_model::git::GitRow;
use pontoon_model::{
    AccessRow, AppName, AutoscaleRow, Build, BuildId, Deployment, DeploymentId, Domain, DomainRow, LogDrainsRow,
    PortRow, ProcessName, Release, ReleaseNumber, ReplicationRow, TrafficRow, WebhooksRow,
};

use crate::state::{Edge, State};

type Table<K, V> = OrdMap<K, Arc<V>>;

/// The tables whose rows go into the trash with their app, and come back with it.
pub(super) struct AppTables<'a> {
    pub releases: &'a Table<(AppName, ReleaseNumber), Release>,
    pub builds: &'a Table<BuildId, Build>,
    pub deployments: &'a Table<DeploymentId, Deployment>,
    pub autoscale: &'a Table<AppName, AutoscaleRow>,
    pub git: &'a Table<AppName, GitRow>,
    pub replication: &'a Table<AppName, ReplicationRow>,
    pub webhooks: &'a Option<Arc<WebhooksRow>>,
    pub log_drains: &'a Option<Arc<LogDrainsRow>>,
    pub domains: &'a Table<Domain, DomainRow>,
    pub ports: &'a Table<(AppName, ProcessName), PortRow>,
    pub traffic: &'a Table<AppName, TrafficRow>,
    pub access: &'a Table<AppName, AccessRow>,
}

impl<'a> AppTables<'a> {
    pub(super) fn of(state: &'a State) -> Self {
        let State {
            releases,
            builds,
            deployments,
            autoscale,
            git,
            replication,
            webhooks,
            log_drains,
            edge,
            // Kept too, each by code of its own.
            apps: _,
            projects: _,
            links: _,
            volumes: _,
            copies: _,
            // Their roles in a project are kept in its `Deletion`.
            users: _,
            sign_in: _,
            // A credential that somebody has seen die stays dead, and a restore says so.
            api_tokens: _,
            // What runs or has run.
            servos: _,
            jobs: _,
            first_ids: _,
            undo: _,
            operations: _,
            // Of the cluster.
            header: _,
            hosts: _,
            balancers: _,
            controllers: _,
            answers: _,
            trust: _,
            acme: _,
            firewall: _,
            timing: _,
            pools: _,
            trash: _,
            template_sources: _,
            dns_failover: _,
            cloudflare: _,
            backups: _,
            // Not stored.
            servos_by_app: _,
            servos_by_host: _,
            tokens_by_hash: _,
            unsettled: _,
            touched: _,
            actor: _,
        } = state;
        let Edge {
            domains,
            ports,
            traffic,
            access,
            // What runs.
            beside: _,
            // Of the cluster. Certificates are ordered again.
            version: _,
            certificates: _,
            certificates_by_name: _,
            keys: _,
            challenges: _,
            peers: _,
            dashboard: _,
            zone: _,
            // Not stored.
            domains_by_app: _,
            domains_by_zone: _,
        } = &**edge;
        Self {
            releases,
            builds,
            deployments,
            autoscale,
            git,
            replication,
            webhooks,
            log_drains,
            domains,
            ports,
            traffic,
            access,
        }
    }
}
