//! The data folder of each release opens whole, and the everyday commands work on it without `--finalize`. The feature
//! level is checked after each one.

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
fn data_of_0_1() -> Result<()> {
    on(&Stored { commit: "1532e10", folder: "/tmp/pontoon-0.1", port: 15_000, runtime: "process" }, |cluster| {
        let source = app::copy_of("procfile-hello", &cluster.folder)?;
        fs::write(source.join("pontoon.toml"), "name = \"procfile-hello\"\n")?;
        apps(cluster, "procfile-hello", "procfile-hello")?;
        fs::write(source.join("requirements.txt"), "")?;
        fs::write(source.join(".python-version"), "3.12\n")?;
        cluster.all(&["deploy procfile-hello"])
    })
}

#[test]
fn data_of_0_2() -> Result<()> {
    let stored = Stored { commit: "1291371d", folder: "/tmp/pontoon-released", port: 15_000, runtime: "docker" };
    on(&stored, |cluster| {
        apps_and_data(cluster)?;
        cluster.all(&[&set_target(cluster), "backup create"])?;
        cluster.all(&["project create new"])?;
        cluster.all(&["db failover db-standby --yes"])?;
        has_orders(cluster, "db-standby")?;
        deploy_compose_file(cluster)?;
        cluster.all(&["db create valkey new --attach notes"])
    })
}

#[test]
fn data_of_0_3() -> Result<()> {
    let stored = Stored { commit: "83b32897", folder: "/tmp/pontoon-83b32897", port: 14_000, runtime: "docker" };
    on(&stored, |cluster| {
        apps_and_data(cluster)?;
        cluster.all(&[&set_target(cluster), "backup create"])?;
        projects(cluster)?;
        cluster.all(&[SET_WINDOW])?;
        databases(cluster)
    })
}

#[test]
fn data_of_1_0() -> Result<()> {
    let stored = Stored { commit: "9fcff054", folder: "/tmp/pontoon-9fcff054", port: 14_000, runtime: "docker" };
    on(&stored, |cluster| {
        apps_and_data(cluster)?;
        cluster.all(&[&set_target(cluster), "backup create"])?;
        projects(cluster)?;
        databases(cluster)?;
        cluster.all(&[
            SET_WINDOW,
            "token create --scope deploy-only:shop",
            "project network team --allow 10.1.2.0/24",
            "db remove new --yes",
            "trash restore new",
            "app lock new",
            "operation list",
        ])
    })
}

#[test]
fn data_of_1_1() -> Result<()> {
    let stored = Stored { commit: "a4ae9b20", folder: "/tmp/pontoon-a4ae9b20", port: 14_000, runtime: "docker" };
    on(&stored, |cluster| {
        apps_and_data(cluster)?;
        // The files of `forgetful` are in no volume yet, so the target is set but cannot have everything.
        cluster.waits(&set_target(cluster))?;
        cluster.all(&["backup create"])?;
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
        cluster.until_prints("exec --app forgetful 'ls uploads'", "notes")?;
        cluster.all(&["volume adopt --app forgetful", &set_target(cluster)])
    })
}

/// Since 0.1.
fn apps(cluster: &Upgraded, app: &str, source: &str) -> Result<()> {
    let of_app = [
        "rollback",
        "env set COLOUR=teal",
        "scale web=1",
        "restart",
        "domain add new.test",
        "release list",
        "ps",
        "logs",
    ];
    cluster.all(&[&format!("deploy {source}"), &format!("deploy {source}")])?;
    of_app.iter().try_for_each(|line| cluster.all(&[&format!("{line} --app {app}")]))?;
    fs::write(cluster.folder.join("passphrase"), "seven green herons wade")?;
    cluster.all(&[
        &format!("run --app {app} -- true"),
        &format!("deploy {source} --preview"),
        &format!("app label {app} tier=front"),
        &format!("http set {app} hold=5s"),
        &format!("maintenance on --app {app}"),
        &format!("token create --name new --scope deploy:{app}"),
        "app create short-lived",
        "app remove short-lived --yes",
        "backup download cluster.age --passphrase-file passphrase",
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
        "db backup db",
        "db backup cache",
        "db restore cache --yes",
        "db attach db --app notes",
    ])?;
    cluster.until_prints("db connect cache -- get colour", "teal")
}

fn set_target(cluster: &Upgraded) -> String {
    format!("backup set {}/target --every 12h", cluster.folder.display())
}

fn deploy_compose_file(cluster: &Upgraded) -> Result<()> {
    let file = cluster.folder.join("src/stack/compose.yaml");
    fs::write(&file, fs::read_to_string(&file)?.replace("MODE: back", "MODE: changed"))?;
    cluster.all(&["deploy src/stack/compose.yaml"])?;
    cluster.until_prints("env get MODE --app stack-back", "changed")
}

/// Since 0.3.
fn projects(cluster: &Upgraded) -> Result<()> {
    deploy_compose_file(cluster)?;
    cluster.all(&[
        "project create lab",
        "app create lab-web --project lab",
        "project env set lab COLOUR=teal",
        "project quota lab --apps 5",
        "user invite new@example.org --role lab=viewer",
        "cron set sweep '0 4 * * *' true --app shop",
        "volume files --app notes",
        "db remove db-standby --yes",
        "db export db orders.dump",
    ])
}

/// Since 0.3.
fn databases(cluster: &Upgraded) -> Result<()> {
    cluster.all(&["db restore db --into copy"])?;
    has_orders(cluster, "copy")?;
    cluster.all(&[
        "db create postgres new",
        "db import new orders.dump",
        "db rotate-password new",
        "db update cache --scripts-only",
        "db fork cache second-cache",
        "project clone lab staging",
    ])?;
    has_orders(cluster, "new")
}

fn has_orders(cluster: &Upgraded, database: &str) -> Result<()> {
    cluster.until_prints(&format!("db connect {database} -- -Atc 'SELECT count(*) FROM orders'"), "1001")
}
