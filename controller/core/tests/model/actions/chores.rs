//! Commands that touch no data. They are the samples of `tests/golden.rs`, adapted to the state.

use std::sync::LazyLock;

use pontoon_core::command::*;

use super::*;
use pontoon_simulator::cluster::open;

static SAMPLES: LazyLock<Vec<Command>> = LazyLock::new(crate::golden::commands);

/// In each line, a command prepares for the next ones.
const OF_CLUSTER: &[&str] = &[
    "FoundTrust CreateJoinToken AdmitMachine NoteCertificate RevokeJoinToken RotateAuthority RetireAuthority \
     RevokeMachine",
    "RegisterController SetTiming RegisterPeer SetSources SetOpenPorts LabelHost NoteClone RemoveController",
    "SetBackups AskBackup NoteLatestBackup AskTargetCheck ConfirmRecoveryKit TakeOverBackups NoteFence",
    "ChangeSettings ServeZone NoteZone SetCloudflare NoteDnsFailover RotateEdgeKeys PutCertificate RemoveCertificate",
    "NoteHttpsPort SuggestRenewal",
    "SetMaintenance SetTemplateSource ChangeSignIn RaiseSerial NoteNewerPlace PutPool ChangePool RemovePool",
];
const OF_APP: &[&str] = &[
    "PutWebhook PutLogDrain Announce NoteDelivery NoteLogDrain RemoveWebhook RemoveLogDrain",
    "SetTraffic SetAccess AddPort ChangeLabels NameRelease NoteUpload RemovePort DismissFinding NoteCollations",
    "SetJob SetAutoscale RunJob ReportMetric ScaleByRules",
    "CreateApiToken NoteTokenUse AddDomain SetAcme NoteAcmeAccount NoteOrder SetChallenge RevokeApiToken",
    #[cfg(feature = "next-level")]
    "NextLevelProbe",
];

pub fn configure_cluster(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    send_line(cluster, dice, OF_CLUSTER, &name("web"))
}

pub fn configure_app(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, is_plain)?;
    send_line(cluster, dice, OF_APP, &app)
}

/// Often only its beginning, so that what that has added stays.
fn send_line(cluster: &mut Cluster, dice: &mut Dice, lines: &[&str], app: &AppName) -> Option<()> {
    for wanted in dice.of(lines).split(' ').take(dice.of(&[3, usize::MAX, usize::MAX])) {
        let mut command = SAMPLES.iter().find(|sample| sample.name() == wanted).expect(wanted).clone();
        if adapt(cluster, &mut command, app.clone()).is_some() && command.level() <= cluster.state.feature_level() {
            cluster.request(format!("{wanted} ({app})"), command);
        }
    }
    Some(())
}

fn adapt(cluster: &Cluster, command: &mut Command, app: AppName) -> Option<()> {
    let (state, secret) = (&cluster.state, cluster.new_secret());
    match command {
        Command::FoundTrust(FoundTrust { key, .. }) | Command::RotateAuthority(RotateAuthority { key, .. }) => {
            *key = secret
        }
        Command::AdmitMachine(it) => (it.name, it.site) = ("spare".into(), Some(name("east"))),
        Command::NoteCertificate(it) => (it.role, it.name) = (MachineRole::Agent, "spare".into()),
        Command::RevokeMachine(it) => (it.role, it.name) = (MachineRole::Agent, "spare".into()),
        Command::SetBackups(it) => it.target = Some(target_at(cluster, &it.target.as_ref()?.url, true)),
        Command::NoteFence(it) => (it.url, it.is_fenced) = (state.backups()?.target.url.clone(), false),
        Command::ChangeSettings(it) => it.base_domain = "apps.example.org".into(),
        Command::SetCloudflare(it) => it.token = Some(secret),
        Command::RotateEdgeKeys(it) => (it.follows, it.key) = (None, secret),
        Command::PutCertificate(it) => {
            (it.certificate.key, it.certificate.ends) = (secret, Timestamp(cluster.now.0 * 2))
        }
        Command::ChangeSignIn(it) => it.change = SignInChange::Address(Some(name("pontoon.example.org"))),
        Command::PutPool(it) => it.settings.secret = secret,
        Command::ChangePool(it) => it.change = PoolChange::Told,
        Command::PutWebhook(PutWebhook { hook, .. }) => {
            (hook.app, hook.url, hook.key) = (Some(app), secret.clone(), secret)
        }
        Command::PutLogDrain(PutLogDrain { drain, .. }) => (drain.app, drain.url) = (Some(app), secret),
        Command::SetTraffic(it) => {
            *it = SetTraffic { app, traffic: Traffic { affinity: true, ..Traffic::default() }, after: None }
        }
        Command::SetAccess(it) => (it.app, it.after) = (app, None),
        Command::NameRelease(it) => (it.release, it.app) = (state.live_release(&app)?.number, app),
        Command::RunJob(it) => (it.app, it.planned) = (app, cluster.now),
        Command::CreateApiToken(it) => it.scopes = [Scope::Deploy(app)].into(),
        Command::RevokeApiToken(it) => it.id = state.api_tokens().last()?.id,
        Command::AddDomain(it) => (it.app, it.domain) = (app, name("a.example.org")),
        Command::SetAcme(it) => it.settings.as_mut()?.external = None,
        Command::NoteAcmeAccount(it) => (it.of, it.account) = (state.acme().row()?.version, None),
        Command::AddPort(AddPort { app: own, .. })
        | Command::RemovePort(RemovePort { app: own, .. })
        | Command::ChangeLabels(ChangeLabels { app: own, .. })
        | Command::DismissFinding(DismissFinding { app: own, .. })
        | Command::NoteCollations(NoteCollations { app: own, .. })
        | Command::NoteUpload(NoteUpload { app: own, .. })
        | Command::SetJob(SetJob { app: own, .. })
        | Command::SetAutoscale(SetAutoscale { app: own, .. })
        | Command::ReportMetric(ReportMetric { app: own, .. })
        | Command::ScaleByRules(ScaleByRules { app: own, .. }) => *own = app,
        _ => {}
    }
    Some(())
}

pub fn configure_project(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let project = any_project(cluster, dice)?;
    cluster.send(SetProjectNetwork { project: project.clone(), allowed: [name("10.0.0.0/8")].into() });
    cluster.send(NoteDiskUse { project, used: MemoryBytes::mib(1) })
}

pub fn rotate_sealing_key(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let follows = cluster.state.trust().sealing_key().map(|key| key.id);
    cluster.send(AdoptSealingKey { follows, id: SealingKeyId(dice.below(u32::MAX).into()) });
    let secrets = cluster.state.secrets();
    let values =
        secrets.map(|(place, from)| Resealed { place, from: from.clone(), to: cluster.seal(&open(from)) }).collect();
    cluster.request("all values are sealed with it", Reseal { values });
    follows.into_iter().try_for_each(|id| cluster.send(RetireSealingKey { id }))
}
