//! A compose project whose public service has no volume, and another name than the project.

use std::fs;
use std::thread::{self, sleep};
use std::time::Duration;

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use serde::Deserialize;

use super::{World, visitors};
use crate::cluster::PATIENCE;
use crate::lab::{Role, Site};
use crate::until;

const COMPOSE: &str = "name: stall
services:
  front: { build: ., ports: ['8080:8080'], mem_limit: 32m, depends_on: [store] }
  store: { build: ., mem_limit: 32m, volumes: ['data:/data'] }
volumes: { data: }
";
/// Less than an app waits for its replica before it goes on alone.
const PAUSE: Duration = Duration::from_millis(1500);

impl World {
    /// Fails if the public service answers a write while the replica cannot take it.
    pub fn check_front_waits_for_replica(&self) -> Result<()> {
        let (lab, file) = (&self.lab, self.path("shop/stall.yaml"));
        fs::write(&file, COMPOSE)?;
        lab.ok(&["deploy", &file])?;
        let (own, replica) = until("the replica to be in sync", 2 * PATIENCE, || {
            let data = lab.json(&["volume", "show", "--app", "stall"])?;
            ensure!(data["replica"]["loses_nothing"] == true, "{data}");
            Ok((Site::deserialize(&data["volumes"][0]["host"])?, Site::deserialize(&data["replica"]["host"])?))
        })?;
        let balancer = lab.machines.network().address(own);
        let write = |text: &str| {
            let answer = visitors::get(balancer, "stall-front", &format!("/cgi-bin/front?{text}"))?;
            ensure!(answer.trim() == text, "it has answered {answer:?}");
            Ok(())
        };
        until("a first write", PATIENCE, || write("a1"))?;
        lab.signal(replica, Role::Agent, Signal::SIGSTOP)?;
        thread::scope(|scope| {
            let writing = scope.spawn(|| write("a2"));
            sleep(PAUSE);
            let has_waited = !writing.is_finished();
            lab.signal(replica, Role::Agent, Signal::SIGCONT)?;
            writing.join().expect("no panic")?;
            ensure!(has_waited, "it has answered a write that only {own} had");
            Ok(())
        })?;
        lab.ok(&["project", "remove", "stall", "--volumes", "--yes"]).map(drop)
    }
}
