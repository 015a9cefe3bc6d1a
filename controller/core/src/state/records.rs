//! The state as a sequence of rows in envelopes: the content of a snapshot.

use std::sync::Arc;

use pontoon_model::Deletion;
use pontoon_model::accounts::{DashboardAddress, SignInSettings, User};
use pontoon_model::git::GitRow;
use pontoon_model::operations::Operation;
use pontoon_model::wire::{Envelope, Wire, WireError, decode_envelope};
use pontoon_model::{
    AccessRow, AcmeRow, ApiToken, App, AuthorityRow, AutoscaleRow, BackupsRow, Balancer, Build, Certificate, Challenge,
    ChosenTiming, CloudflareRow, Controller, CopiesRow, Deployment, DnsFailoverRow, DomainRow, EdgeKeys, EdgeStamp,
    Founding, Host, JobsRow, JoinToken, LinksRow, LogDrainsRow, Machine, OpenPortsRow, OrderRow, PeerRow, PoolRow,
    PortRow, Project, Release, ReplicationRow, RevokedKey, RouteVersion, SealingKey, Servo, SideReleasesRow,
    SourcesRow, TemplateSources, TrafficRow, UndoRow, VolumesRow, WebhooksRow, Zone, wire,
};

use super::answers::AnsweredRow;
use super::interner::Interner;
use super::{FirstIdRow, Header, State};
use super::{Trashed, TrashedRow};
use crate::level;

/// A box: the type of so long a chain is too deep for the compiler, and the trash makes it recursive.
pub type Records<'a> = Box<dyn Iterator<Item = Result<Vec<u8>, WireError>> + Send + 'a>;

fn rows<T: Wire + 'static>(
    rows: impl Iterator<Item = Arc<T>>,
    level: u32,
) -> impl Iterator<Item = Result<Vec<u8>, WireError>> {
    rows.map(move |row| wire::encode_at(&*row, level))
}

impl State {
    /// Every row in its own envelope, in a fixed order, and in the format of the feature level. So equal states give equal bytes,
    /// and every member can read them. Servos and answers, of which there may be a million, stay bincode where they can.
    pub fn to_records(&self) -> Records<'_> {
        let level = self.header.feature_level;
        let header = Header { answers_forgotten_upto: self.answers.forgotten_upto(), ..self.header.clone() };
        let all = std::iter::once(wire::encode(&header))
            .chain(rows(self.apps.values().cloned(), level))
            .chain(rows(self.releases.values().cloned(), level))
            .chain(rows(self.builds.values().cloned(), level))
            .chain(rows(self.deployments.values().cloned(), level))
            .chain(self.servos.values().map(|servo| wire::encode(&**servo)))
            .chain(rows(self.hosts.values().cloned(), level))
            .chain(rows(self.balancers.values().cloned(), level))
            .chain(rows(self.controllers.values().cloned(), level))
            .chain(self.trust.founding.iter().map(move |row| wire::encode_at(row, level)))
            .chain(rows(self.trust.authorities.values().cloned(), level))
            .chain(rows(self.trust.tokens.values().cloned(), level))
            .chain(rows(self.trust.machines.values().cloned(), level))
            .chain(rows(self.trust.revoked.values().cloned(), level))
            .chain(rows(self.trust.sealing.values().cloned(), level))
            .chain(rows(self.api_tokens.values().cloned(), level))
            .chain(self.timing.iter().map(move |row| wire::encode_at(row, level)))
            .chain(rows(self.edge.domains.values().cloned(), level))
            .chain(rows(self.edge.traffic.values().cloned(), level))
            .chain(rows(self.edge.access.values().cloned(), level))
            .chain(rows(self.edge.certificates.values().cloned(), level))
            .chain(rows(self.edge.keys.iter().cloned(), level))
            .chain(rows(self.edge.challenges.values().cloned(), level))
            .chain(rows(self.edge.zone.iter().cloned(), level))
            .chain(rows(self.edge.ports.values().cloned(), level))
            .chain(rows(self.edge.beside.values().cloned(), level))
            .chain(rows(self.acme.row.iter().cloned(), level))
            .chain(rows(self.acme.orders.values().cloned(), level))
            .chain(rows(self.edge.peers.values().cloned(), level))
            .chain(rows(self.firewall.sources.values().cloned(), level))
            .chain(rows(self.firewall.open_ports.values().cloned(), level))
            .chain(rows(self.jobs.values().cloned(), level))
            .chain(rows(self.webhooks.iter().cloned(), level))
            .chain(rows(self.backups.iter().cloned(), level))
            .chain(rows(self.log_drains.iter().cloned(), level))
            .chain(rows(self.pools.values().cloned(), level))
            .chain(rows(self.volumes.values().cloned(), level))
            .chain(rows(self.links.values().cloned(), level))
            .chain(rows(self.copies.values().cloned(), level))
            .chain(rows(self.autoscale.values().cloned(), level))
            .chain(rows(self.undo.values().cloned(), level))
            .chain(rows(self.replication.values().cloned(), level))
            .chain(rows(self.first_ids.values().cloned(), level))
            .chain(rows(self.projects.values().cloned(), level))
            .chain(rows(self.template_sources.iter().cloned(), level))
            .chain(rows(self.git.values().cloned(), level))
            .chain(rows(self.dns_failover.iter().cloned(), level))
            .chain(rows(self.cloudflare.iter().cloned(), level))
            .chain(rows(self.users.values().cloned(), level))
            .chain(rows(self.operations.values().cloned(), level))
            .chain(self.trash_records())
            .chain(rows(std::iter::once(self.sign_in.clone()).filter(|row| **row != SignInSettings::default()), level))
            .chain(self.edge.dashboard.iter().map(move |row| wire::encode_at(row, level)))
            .chain(self.edge_stamp().iter().map(wire::encode).collect::<Vec<_>>())
            .chain(self.answers.rows().map(|row| wire::encode(&row)));
        Box::new(all)
    }

    /// `None` before the first change of the edge part: members of an older version could not read it.
    fn edge_stamp(&self) -> Option<EdgeStamp> {
        let version = self.edge.version;
        (version != RouteVersion::default()).then_some(EdgeStamp { version })
    }

    /// Restores the state from the envelopes of [`State::to_records`].
    pub fn from_records(records: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<Self, WireError> {
        let (mut state, mut interner) = (State::default(), Interner::default());
        for record in records {
            state.insert_record(record.as_ref(), &mut interner)?;
        }
        state.rebuild_indexes();
        state.change_trash(State::rebuild_indexes);
        Ok(state)
    }

    fn insert_record(&mut self, record: &[u8], interner: &mut Interner) -> Result<(), WireError> {
        let (envelope, rest) = Envelope::read(record)?;
        if !rest.is_empty() {
            return Err(WireError::Malformed("bytes after a row"));
        }
        match envelope.kind {
            Header::KIND => {
                let mut header = decode_envelope::<Header>(&envelope)?;
                if header.feature_level > level::NEWEST {
                    return Err(WireError::LevelTooNew { level: header.feature_level });
                }
                // `answers` keeps this number; in the header it would be a second copy.
                self.answers.set_forgotten_upto(std::mem::take(&mut header.answers_forgotten_upto));
                self.header = header;
            }
            App::KIND => {
                let row = interner.intern_app(decode_envelope::<App>(&envelope)?);
                self.apps.insert(row.name.clone(), Arc::new(row));
            }
            Release::KIND => {
                let row = interner.intern_release(decode_envelope::<Release>(&envelope)?);
                self.releases.insert((row.app.clone(), row.number), Arc::new(row));
            }
            Build::KIND => {
                let row = decode_envelope::<Build>(&envelope)?;
                self.builds.insert(row.id, Arc::new(row));
            }
            Deployment::KIND => {
                let row = decode_envelope::<Deployment>(&envelope)?;
                self.deployments.insert(row.id, Arc::new(row));
            }
            Servo::KIND => {
                let row = interner.intern_servo(decode_envelope::<Servo>(&envelope)?);
                self.servos.insert(row.id, Arc::new(row));
            }
            Host::KIND => {
                let row = interner.intern_host(decode_envelope::<Host>(&envelope)?);
                self.hosts.insert(row.name.clone(), Arc::new(row));
            }
            Balancer::KIND => {
                let row = decode_envelope::<Balancer>(&envelope)?;
                self.balancers.insert(row.name.clone(), Arc::new(row));
            }
            Controller::KIND => {
                let row = decode_envelope::<Controller>(&envelope)?;
                self.controllers.insert(row.id, Arc::new(row));
            }
            Founding::KIND => {
                let row = decode_envelope::<Founding>(&envelope)?;
                self.change_trust(|trust| trust.founding = Some(row));
            }
            AuthorityRow::KIND => {
                let row = decode_envelope::<AuthorityRow>(&envelope)?;
                self.change_trust(|trust| trust.authorities.insert(row.fingerprint, row.into()));
            }
            JoinToken::KIND => {
                let row = decode_envelope::<JoinToken>(&envelope)?;
                self.change_trust(|trust| trust.tokens.insert(row.secret, row.into()));
            }
            Machine::KIND => {
                let row = decode_envelope::<Machine>(&envelope)?;
                self.change_trust(|trust| trust.machines.insert((row.role, row.name.clone()), row.into()));
            }
            RevokedKey::KIND => {
                let row = decode_envelope::<RevokedKey>(&envelope)?;
                self.change_trust(|trust| trust.revoked.insert(row.key, row.into()));
            }
            SealingKey::KIND => {
                let row = decode_envelope::<SealingKey>(&envelope)?;
                self.change_trust(|trust| trust.sealing.insert(row.id, row.into()));
            }
            ApiToken::KIND => {
                let row = decode_envelope::<ApiToken>(&envelope)?;
                self.api_tokens.insert(row.id, Arc::new(row));
            }
            ChosenTiming::KIND => self.timing = Some(decode_envelope::<ChosenTiming>(&envelope)?),
            DomainRow::KIND => {
                let row = decode_envelope::<DomainRow>(&envelope)?;
                self.change_edge(|edge| edge.put_domain(row.into()));
            }
            TrafficRow::KIND => {
                let row = decode_envelope::<TrafficRow>(&envelope)?;
                self.change_edge(|edge| edge.traffic.insert(row.app.clone(), row.into()));
            }
            AccessRow::KIND => {
                let row = decode_envelope::<AccessRow>(&envelope)?;
                self.change_edge(|edge| edge.access.insert(row.app.clone(), row.into()));
            }
            Certificate::KIND => {
                let row = decode_envelope::<Certificate>(&envelope)?;
                self.change_edge(|edge| edge.put_certificate(row.into()));
            }
            EdgeKeys::KIND => {
                let row = decode_envelope::<EdgeKeys>(&envelope)?;
                self.change_edge(|edge| edge.keys = Some(row.into()));
            }
            Challenge::KIND => {
                let row = decode_envelope::<Challenge>(&envelope)?;
                self.change_edge(|edge| edge.challenges.insert(row.host.clone(), row.into()));
            }
            Zone::KIND => {
                let row = decode_envelope::<Zone>(&envelope)?;
                self.change_edge(|edge| edge.zone = Some(row.into()));
            }
            AcmeRow::KIND => {
                let row = decode_envelope::<AcmeRow>(&envelope)?;
                self.change_acme(|acme| acme.row = Some(row.into()));
            }
            OrderRow::KIND => {
                let row = decode_envelope::<OrderRow>(&envelope)?;
                self.change_acme(|acme| acme.orders.insert(row.host.clone(), row.into()));
            }
            PeerRow::KIND => {
                let row = decode_envelope::<PeerRow>(&envelope)?;
                self.change_edge(|edge| edge.peers.insert(row.name.clone(), row.into()));
            }
            SourcesRow::KIND => {
                let row = decode_envelope::<SourcesRow>(&envelope)?;
                self.change_firewall(|firewall| firewall.sources.insert(row.balancer.clone(), row.into()));
            }
            OpenPortsRow::KIND => {
                let row = decode_envelope::<OpenPortsRow>(&envelope)?;
                self.change_firewall(|firewall| firewall.open_ports.insert(row.host.clone(), row.into()));
            }
            JobsRow::KIND => {
                let row = decode_envelope::<JobsRow>(&envelope)?;
                self.jobs.insert(row.app.clone(), row.into());
            }
            WebhooksRow::KIND => self.webhooks = Some(decode_envelope::<WebhooksRow>(&envelope)?.into()),
            BackupsRow::KIND => self.backups = Some(decode_envelope::<BackupsRow>(&envelope)?.into()),
            AutoscaleRow::KIND => {
                let row = decode_envelope::<AutoscaleRow>(&envelope)?;
                self.autoscale.insert(row.app.clone(), row.into());
            }
            PoolRow::KIND => {
                let row = decode_envelope::<PoolRow>(&envelope)?;
                self.pools.insert(row.name.clone(), row.into());
            }
            VolumesRow::KIND => {
                let row = decode_envelope::<VolumesRow>(&envelope)?;
                self.volumes.insert(row.app.clone(), row.into());
            }
            CopiesRow::KIND => {
                let row = decode_envelope::<CopiesRow>(&envelope)?;
                self.copies.insert(row.app.clone(), row.into());
            }
            ReplicationRow::KIND => {
                let row = decode_envelope::<ReplicationRow>(&envelope)?;
                self.replication.insert(row.app.clone(), row.into());
            }
            FirstIdRow::KIND => {
                let row = decode_envelope::<FirstIdRow>(&envelope)?;
                self.first_ids.insert(row.app.clone(), row.into());
            }
            Project::KIND => {
                let row = decode_envelope::<Project>(&envelope)?;
                self.projects.insert(row.name.clone(), row.into());
            }
            Operation::KIND => {
                let row = decode_envelope::<Operation>(&envelope)?;
                self.operations.insert(row.id, row.into());
            }
            Deletion::KIND => {
                let deletion = decode_envelope::<Deletion>(&envelope)?;
                self.trash.insert(deletion.id, Trashed { deletion, rows: State::default() }.into());
            }
            TrashedRow::KIND => {
                let TrashedRow { deletion, record } = decode_envelope::<TrashedRow>(&envelope)?;
                let item =
                    self.trash.get_mut(&deletion).ok_or(WireError::Malformed("a deleted row without its deletion"))?;
                Arc::make_mut(item).rows.insert_record(&record, interner)?;
            }
            User::KIND => {
                let row = decode_envelope::<User>(&envelope)?;
                self.users.insert(row.email.clone(), row.into());
            }
            SignInSettings::KIND => self.sign_in = decode_envelope::<SignInSettings>(&envelope)?.into(),
            DashboardAddress::KIND => Arc::make_mut(&mut self.edge).dashboard = Some(decode_envelope(&envelope)?),
            GitRow::KIND => {
                let row = decode_envelope::<GitRow>(&envelope)?;
                self.git.insert(row.app.clone(), row.into());
            }
            CloudflareRow::KIND => self.cloudflare = Some(decode_envelope::<CloudflareRow>(&envelope)?.into()),
            DnsFailoverRow::KIND => self.dns_failover = Some(decode_envelope::<DnsFailoverRow>(&envelope)?.into()),
            TemplateSources::KIND => {
                self.template_sources = Some(decode_envelope::<TemplateSources>(&envelope)?.into())
            }
            LinksRow::KIND => {
                let row = decode_envelope::<LinksRow>(&envelope)?;
                self.links.insert(row.app.clone(), row.into());
            }
            UndoRow::KIND => {
                let row = decode_envelope::<UndoRow>(&envelope)?;
                self.undo.insert(row.deployment, row.into());
            }
            LogDrainsRow::KIND => self.log_drains = Some(decode_envelope::<LogDrainsRow>(&envelope)?.into()),
            PortRow::KIND => {
                let row = decode_envelope::<PortRow>(&envelope)?;
                self.change_edge(|edge| edge.ports.insert((row.app.clone(), row.process.clone()), row.into()));
            }
            SideReleasesRow::KIND => {
                let row = decode_envelope::<SideReleasesRow>(&envelope)?;
                // Not `change_edge`: most changes of side releases do not concern the edge table.
                Arc::make_mut(&mut self.edge).beside.insert(row.app.clone(), row.into());
            }
            // Comes after the rows of the edge part and overwrites the version that inserting them has set.
            EdgeStamp::KIND => {
                let EdgeStamp { version } = decode_envelope::<EdgeStamp>(&envelope)?;
                self.change_edge(|edge| edge.version = version);
            }
            AnsweredRow::KIND => self.answers.put_row(decode_envelope::<AnsweredRow>(&envelope)?)?,
            kind => return Err(WireError::TooNew { kind, version: envelope.version }),
        }
        Ok(())
    }
}
