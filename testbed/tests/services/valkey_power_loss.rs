//! Valkey with the files that a power loss leaves.

use anyhow::{Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::{Cluster, Options, skip, until};

use super::everyday::service;

/// The newest part of the log of writes, as a word of the shell.
const LOG: &str = "$(ls -v /data/appendonlydir/*.incr.aof | tail -n 1)";

#[test]
fn valkey_starts_although_its_log_ends_in_zeros() -> Result<()> {
    if !skip::root_or_skip("Valkey after a power loss") {
        return Ok(());
    }
    let cluster = Cluster::start(Options::docker())?;
    let send = |words: &[&str]| service(&cluster, &[&["connect", "jobs", "--", "-e"], words].concat());
    let shell = |script: &str| cluster.run(&["exec", "--app", "jobs", script])?.ok();
    let checksum = || shell(&format!("sha256sum {LOG}"));
    service(&cluster, &["create", "valkey", "jobs"])?.ok()?;

    for (unfinished_command, zeros) in [("", 1), (r"*3\r\n$3\r\nSET\r\n$4\r\nke", 3_000_000)] {
        send(&["EVAL", r"redis.call('append', 'kept', '\0\0')", "0"])?.ok()?;
        let (whole, length) = (checksum()?, send(&["STRLEN", "kept"])?.ok()?);
        shell(&format!("printf '{unfinished_command}' >>{LOG} && truncate --size +{zeros} {LOG}"))?;
        ensure!(checksum()? != whole);
        // Its container may end before the client does.
        send(&["SHUTDOWN", "NOSAVE"])?;
        until("Valkey to start with its whole log", PATIENCE, || {
            ensure!(checksum()? == whole, "the log has changed");
            ensure!(send(&["STRLEN", "kept"])?.ok()? == length, "a write is lost");
            Ok(())
        })?;
    }
    Ok(())
}
