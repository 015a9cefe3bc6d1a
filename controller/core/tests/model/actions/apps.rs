//! The settings and servos of an app.

use pontoon_core::command::*;
use pontoon_core::revision::Edited;
use pontoon_core::rules::domains::projects_near;
use pontoon_model::accounts::{Role, Roles};

use super::*;
use pontoon_simulator::cluster::services;

pub const DOMAINS: [&str; 3] = ["shop.example.com", "shop.example.com/login", "blog.example.net"];

pub fn set_variable(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (app, key) = (any_app(cluster, dice)?, dice.of(&["KEY", "KEY", "SHARED"]).to_owned());
    let (set, unset) = ([(key.clone(), cluster.new_secret())].into(), Vec::new());
    match dice.below(4) {
        0 => cluster.request(format!("env set {key} --stage --app {app}"), StageEnv { app, set, unset }),
        1 => cluster.send(ChangeEnv { app, set: [].into(), unset: vec![key] }),
        _ => cluster.request(format!("env set {key} --app {app}"), ChangeEnv { app, set, unset }),
    }
}

pub fn scale_to(cluster: &mut Cluster, app: &AppName, count: u32) -> Option<()> {
    let process = cluster.state.live_release(app)?.main_process()?.clone();
    let scale = SetScale { app: app.clone(), process, anywhere: Some(count), in_site: None, memory: None, cpu: None };
    cluster.request(format!("scale {count} --app {app}"), scale)
}

pub fn scale(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    scale_to(cluster, &app_where(cluster, dice, is_live)?, dice.of(&[0, 1, 1, 2]))
}

pub fn restart(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, is_live)?;
    let servo = dice.recent(cluster.state.servos_of(&app).filter(|servo| servo.one_off.is_none()))?.id;
    if dice.one_in(2) { cluster.send(Restart { app }) } else { cluster.send(RestartServo { app, servo }) }
}

pub fn run_command(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (app, command) = (app_where(cluster, dice, is_live)?, "true".to_owned());
    if dice.one_in(2) {
        return cluster.send(RunInRelease { release: cluster.state.live_release(&app)?.number, app, command });
    }
    cluster.send(RunOneOff { app: app.clone(), command });
    let servo = cluster.state.servos_of(&app).last()?.id;
    cluster.send(EndOneOff { app, servo })
}

pub fn add_domain(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (app, domain) = (dice.recent(cluster.state.apps())?.name.clone(), dice.of(&DOMAINS));
    let mut add = AddDomain::new(app, name(domain));
    // A cluster admin allows it beside the names of other projects.
    if dice.one_in(8) {
        add.near = projects_near(&cluster.state, &add.domain);
    }
    cluster.request(format!("domain add {domain} --app {}, near {:?}", add.app, add.near), add)
}

pub fn remove_domain(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let DomainRow { app, domain, .. } = DomainRow::clone(dice.recent(cluster.state.edge().domains())?);
    cluster.request(format!("domain remove {domain} --app {app}"), RemoveDomain { app, domain })
}

pub fn move_domain(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let DomainRow { app: from, domain, .. } = DomainRow::clone(dice.recent(cluster.state.edge().domains())?);
    let to = app_where(cluster, dice, |_, other| *other != from)?;
    cluster.send(AwaitDomain { app: to.clone(), domain: domain.clone() });
    cluster.request(format!("move {domain} from {from} to {to}"), MoveDomain { domain, from, to })
}

pub fn link(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, is_plain)?;
    let to = app_where(cluster, dice, |_, other| *other != app)?;
    let command = services::link(cluster, &app, [("other".into(), Link::to(to.clone()))].into(), false)?;
    cluster.request(format!("link add {to} --app {app}"), command)
}

pub fn lock_app(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = any_app(cluster, dice)?;
    cluster.send(ProtectApp { is_protected: !cluster.state.app(&app)?.is_protected, app })
}

/// A new member signs in and edits a variable, as the dashboard does.
pub fn act_as_member(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let (app, hash) = (any_app(cluster, dice)?, Digest::of(&dice.roll().to_le_bytes()));
    let email = crate::accounts::email(&format!("member{}", cluster.state.users().count()));
    let roles = Roles { admin: false, projects: [(cluster.state.app(&app)?.project_name(), Role::Developer)].into() };
    let change = UserChange::Invite { invitation: hash, ttl: std::time::Duration::from_secs(60), roles };
    cluster.request(format!("user invite {email}"), ChangeUser { email: email.clone(), change });
    let proof = Proof::Invitation { hash, password: "hash".into() };
    let sign_in = SignIn { email, proof, token: hash, client: "browser".into(), from: name("192.0.2.1") };
    cluster.request(format!("they sign in, and set KEY of {app}"), sign_in);
    let (token, revision) = (cluster.state.api_token_of(&hash)?.id, cluster.state.revision(Edited::Variables(&app)));
    let change = ChangeEnv { app, set: [("KEY".into(), cluster.new_secret())].into(), unset: Vec::new() };
    let _ =
        cluster.apply_after(vec![IfUnchanged { revision }.into(), ActAs { token, commands: 1 }.into()], change.into());
    Some(())
}

pub fn open_pull_request(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let app = app_where(cluster, dice, is_plain)?;
    let connect = GitChange::Connect(git::GitSource::default(), crate::git::remote("https://forge/app").into());
    cluster.request(format!("git connect --app {app}"), ChangeGit { app: app.clone(), change: connect });
    let change = GitChange::Previews(Some(crate::git::rules().into()));
    cluster.request("turn its previews on", ChangeGit { app: app.clone(), change });
    let note = GitNote::OpenPreview { number: 1, trusted: true, env: [].into() }.into();
    cluster.send(NoteGit { generation: cluster.state.git_of(&app)?.generation, app, note })
}
