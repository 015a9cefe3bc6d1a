//! The commands that `controller/server/src/data` makes for databases, with its keys and recipes.

use std::collections::BTreeMap;

use pontoon_core::command::*;
use pontoon_model::operations::Step;
use pontoon_model::*;

use super::programs::{Program, volume};
use super::{Cluster, open};
use crate::name;

pub const PASSWORD: &str = ServiceSettings::PASSWORD;
pub const PREVIOUS: &str = ServiceSettings::PREVIOUS_PASSWORD;

pub fn password_in(url: &Secret) -> Option<String> {
    Some(open(url).strip_prefix("db://app:")?.split_once('@')?.0.to_owned())
}

fn recipe(cluster: &mut Cluster, app: &AppName, kind: &str) -> StepCommand {
    let mut service = ServiceSettings {
        kind: kind.into(),
        variable: "DATABASE_URL".into(),
        url: "db://app:{password}@{host}:5432".into(),
        connect: Some("connect".into()),
        dump: Some("dump".into()),
        restore: Some("restore".into()),
        promote: Some("promote".into()),
        supports: [Capability::Transfer, Capability::PreviousPassword].into(),
        revision: Some(ServiceSettings::REVISION),
    };
    if kind == ServiceSettings::VALKEY {
        service.supports.insert(Capability::Replicas);
    } else if kind == ServiceSettings::POSTGRES {
        service.supports.extend([Capability::Replicas, Capability::WalArchive]);
    }
    let version = cluster.state.postgres_version(app).unwrap_or(PostgresVersion::DEFAULT);
    let settings = ReleaseSettings {
        runtime: Some(Runtime::new("procfile-13", &[format!("postgresql-{version}")])),
        service: Some(service),
        volumes: [volume("data", "/data")].into(),
        in_place: Some(true),
        initial_scale: [(name("server"), Scale { count: Count::anywhere(1), size: Size::default() })].into(),
        ..ReleaseSettings::default()
    };
    BuildSource { settings: settings.into(), ..cluster.programs.source(app, Program::default(), &["server"]) }.into()
}

/// Makes an empty app a service, or the standby of `primary`.
pub fn set_up(cluster: &mut Cluster, app: &AppName, kind: &str, primary: Option<&AppName>) -> Vec<StepCommand> {
    let new = [PASSWORD, ServiceSettings::REPLICATION_PASSWORD].map(|key| (key.to_owned(), cluster.new_secret()));
    let (mut env, mut set) = (BTreeMap::from(new), BTreeMap::new());
    if let Some(primary) = primary {
        env.extend(passwords(cluster, primary));
        set.insert(primary.to_string(), Link { standby: true, ..Link::to(primary.clone()) });
    }
    vec![ChangeLinks { app: app.clone(), set, unset: Vec::new(), env, stage: true }.into(), recipe(cluster, app, kind)]
}

fn passwords(cluster: &Cluster, service: &AppName) -> BTreeMap<String, Secret> {
    let get = |key: &str| Some((key.to_owned(), cluster.seal(&open(cluster.state.app(service)?.env.get(key)?))));
    [PASSWORD, PREVIOUS].into_iter().filter_map(get).collect()
}

/// The variable of an attachment, with its value.
pub fn url(cluster: &Cluster, label: &str, link: &Link) -> Option<(String, Secret)> {
    let password = open(passwords(cluster, &link.app).get(PASSWORD)?);
    Some((link.variable.clone()?, cluster.seal(&cluster.state.service(&link.app)?.url_for(label, &password))))
}

pub fn link(cluster: &Cluster, app: &AppName, set: BTreeMap<String, Link>, stage: bool) -> Option<ChangeLinks> {
    let attached = set.iter().filter(|(_, link)| link.variable.is_some());
    let env = attached.map(|(label, link)| url(cluster, label, link)).collect::<Option<_>>()?;
    Some(ChangeLinks { app: app.clone(), set, unset: Vec::new(), env, stage })
}

/// The commands that begin a step. `None` where the server refuses.
pub fn prepare(cluster: &mut Cluster, step: &Step) -> Option<Vec<StepCommand>> {
    let state = cluster.state.clone();
    let change = |app: &AppName, set| StepCommand::from(ChangeEnv { app: app.clone(), set, unset: Vec::new() });
    Some(match step {
        Step::Create { service, like } => set_up(cluster, service, &state.service(like.as_ref()?)?.kind, None),
        Step::Update { service, .. } => vec![recipe(cluster, service, &state.service(service)?.kind)],
        Step::Link { app, links, stage, .. } => vec![link(cluster, app, links.clone(), *stage)?.into()],
        Step::AddPassword { service } => {
            let primary = state.primary_of(service);
            let mut set = passwords(cluster, primary.unwrap_or(service));
            if primary.is_none() && !set.contains_key(PREVIOUS) {
                let old = set.insert(PASSWORD.into(), cluster.new_secret())?;
                set.insert(PREVIOUS.into(), old);
            }
            vec![change(service, set)]
        }
        Step::GivePassword { service } => {
            passwords(cluster, service).get(PREVIOUS)?;
            let links = state.links_to(service);
            links.filter_map(|(app, label, link)| Some(change(app, [url(cluster, label, link)?].into()))).collect()
        }
        Step::UpdateRoles { .. } | Step::Run { .. } | Step::LeadOutside { .. } => Vec::new(),
        _ => panic!("the model cannot prepare {step:?}"),
    })
}
