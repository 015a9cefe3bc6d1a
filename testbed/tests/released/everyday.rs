//! An upgrade takes no command away: each release's everyday commands, as it spelled them, on its data and without
//! `--finalize`. The feature level is checked after each one.

use std::fs;

use anyhow::Result;
use pontoon_testbed::{app, skip};

use super::stored::{Stored, Upgraded};

const SET_WINDOW: &str = "maintenance-window set '0 3 * * mon'";

fn on(stored: &Stored, test: impl FnOnce(&mut Upgraded) -> Result<()>) -> Result<()> {
    let what = format!("the commands of {} on its data", stored.commit);
    if !skip::root_or_skip(&what) || !skip::released_data_or_skip(&what, stored.archive().map(drop)) {
        return Ok(());
    }
    stored.run(test)
}

#[test]
fn commands_of_0_1() -> Result<()> {
    on(
        &Stored { commit: "1532e10", level: 3, folder: "/tmp/pontoon-0.1", port: 15_000, runtime: "process" },
        |cluster| {
            let source = app::copy_of("procfile-hello", &cluster.folder)?;
            fs::write(source.join("pontoon.toml"), "name = \"procfile-hello\"\n")?;
            cluster.until_prints("upgrade --check", "raises the feature level above 3")?;
            apps(cluster, "procfile-hello", "procfile-hello")?;
            cluster.waits("service create postgres new")?;
            fs::write(source.join("requirements.txt"), "")?;
            fs::write(source.join(".python-version"), "3.12\n")?;
            cluster.needs(4, "deploy procfile-hello")
        },
    )
}

#[test]
fn commands_of_0_2() -> Result<()> {
    let stored =
        Stored { commit: "1291371d", level: 4, folder: "/tmp/pontoon-released", port: 15_000, runtime: "docker" };
    on(&stored, |cluster| {
        apps_and_data(cluster)?;
        cluster.waits("project create new")?;
        cluster.needs(5, "service promote db-standby --yes")?;
        has_orders(cluster, "db-standby")?;
        deploy_compose_file(cluster)?;
        cluster.needs(6, "service create valkey new --attach notes")
    })
}

#[test]
fn a_compose_deploy_is_the_first_command_after_0_2() -> Result<()> {
    let stored =
        Stored { commit: "1291371d", level: 4, folder: "/tmp/pontoon-released", port: 15_000, runtime: "docker" };
    on(&stored, |cluster| {
        deploy_compose_file(cluster)?;
        cluster.needs(6, "service create postgres new")?;
        cluster.all(&["service standby new"])
    })
}

#[test]
fn commands_of_0_3() -> Result<()> {
    let stored =
        Stored { commit: "83b32897", level: 5, folder: "/tmp/pontoon-83b32897", port: 14_000, runtime: "docker" };
    on(&stored, |cluster| {
        apps_and_data(cluster)?;
        projects(cluster)?;
        cluster.waits(SET_WINDOW)?;
        databases(cluster)
    })
}

#[test]
fn commands_of_1_0() -> Result<()> {
    let stored =
        Stored { commit: "9fcff054", level: 6, folder: "/tmp/pontoon-9fcff054", port: 14_000, runtime: "docker" };
    on(&stored, |cluster| {
        apps_and_data(cluster)?;
        projects(cluster)?;
        databases(cluster)?;
        cluster.all(&[
            SET_WINDOW,
            "token create --scope deploy-only:shop",
            "project network team --allow 10.1.2.0/24",
            "db remove new --yes",
            "trash restore new",
            "app protect new",
            "operation list",
        ])
    })
}

#[test]
fn commands_of_1_1() -> Result<()> {
    let stored =
        Stored { commit: "a4ae9b20", level: 7, folder: "/tmp/pontoon-a4ae9b20", port: 14_000, runtime: "docker" };
    on(&stored, |cluster| {
        apps_and_data(cluster)?;
        projects(cluster)?;
        databases(cluster)?;
        cluster.all(&[
            "settings set health=/ --app notes",
            "project plan team.toml",
            "finding list --app forgetful",
        ])?;
        cluster.until_prints("db connect aged -- -Atc 'SELECT count(*) FROM t'", "18")?;
        cluster.until_prints("db connect queue -- get colour", "plum")?;
        cluster.waits("volume adopt --app forgetful")?;
        // It was set aside more than 48 hours ago.
        cluster.finalize()?;
        cluster.until_prints("exec --app forgetful 'ls uploads'", "notes")
    })
}

/// Since 0.1.
fn apps(cluster: &Upgraded, app: &str, source: &str) -> Result<()> {
    let of_app =
        ["rollback", "env set COLOUR=teal", "scale web=1", "restart", "domain add new.test", "releases", "ps", "logs"];
    cluster.all(&[&format!("deploy {source}"), &format!("deploy {source}")])?;
    of_app.iter().try_for_each(|line| cluster.all(&[&format!("{line} --app {app}")]))?;
    fs::write(cluster.folder.join("passphrase"), "seven green herons wade")?;
    cluster.all(&[
        &format!("run --app {app} -- true"),
        &format!("deploy {source} --preview"),
        &format!("label {app} tier=front"),
        &format!("http set {app} hold=5s"),
        &format!("maintenance on --app {app}"),
        &format!("token create --name new --scope deploy:{app}"),
        "app create short-lived",
        "app destroy short-lived --yes",
        "backup cluster.age --passphrase-file passphrase",
    ])
}

/// Since 0.2.
fn apps_and_data(cluster: &Upgraded) -> Result<()> {
    has_orders(cluster, "db")?;
    has_orders(cluster, "db-standby")?;
    cluster.all(&["autoscale off --app shop"])?;
    apps(cluster, "shop", "src/shop")?;
    cluster.all(&[
        "cron run tidy --app shop",
        "host label host-east rack=2",
        "deploy src/notes",
        "volume snapshot --app notes",
        "volume restore --app notes --yes",
        "service backup db",
        "service backup cache",
        "service restore cache --yes",
        "service attach db --app notes",
        &format!("backups set {}/target --every 12h", cluster.folder.display()),
        "backups now",
    ])?;
    cluster.until_prints("service connect cache -- get colour", "teal")
}

fn deploy_compose_file(cluster: &mut Upgraded) -> Result<()> {
    let file = cluster.folder.join("src/stack/compose.yaml");
    fs::write(&file, fs::read_to_string(&file)?.replace("MODE: back", "MODE: changed"))?;
    cluster.needs(5, "deploy src/stack/compose.yaml")?;
    cluster.until_prints("env get MODE --app stack-back", "changed")
}

/// Since 0.3.
fn projects(cluster: &mut Upgraded) -> Result<()> {
    deploy_compose_file(cluster)?;
    cluster.all(&[
        "project create lab",
        "app create lab-web --project lab",
        "project env set lab COLOUR=teal",
        "project quota lab --apps 5",
        "user invite new@example.org --role lab=viewer",
        "cron set sweep '0 4 * * *' true --app shop",
        "volume files --app notes",
        "service destroy db-standby --yes",
        "service export db orders.dump",
    ])
}

/// Since 0.3.
fn databases(cluster: &mut Upgraded) -> Result<()> {
    cluster.needs(6, "service restore db --into copy")?;
    has_orders(cluster, "copy")?;
    cluster.all(&[
        "service create postgres new",
        "service import new orders.dump",
        "service rotate-password new",
        "service update cache --scripts-only",
        "service fork cache second-cache",
        "project clone lab staging",
    ])?;
    has_orders(cluster, "new")
}

fn has_orders(cluster: &Upgraded, database: &str) -> Result<()> {
    cluster.until_prints(&format!("service connect {database} -- -Atc 'SELECT count(*) FROM orders'"), "1001")
}
