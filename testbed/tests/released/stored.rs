//! Runs this version on the data folder that a released one has left.
//!
//! Each is a stopped `pontoon dev` cluster with its keys and databases. They have 38 MB, so they are kept outside the
//! repository, as `COMMIT/data.tar.zst` in the folder `PONTOON_RELEASED_DATA`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::Output;
use pontoon_testbed::lab::images::in_repository;
use pontoon_testbed::process::Process;
use pontoon_testbed::{binary, docker, until};
use serde_json::Value;

/// The first start builds the images of the databases.
const START_TIMEOUT: Duration = Duration::from_secs(600);
const COMMAND_TIMEOUT: &str = "300s";
/// Tells the folder of a test that was killed from somebody else's.
const MARKER: &str = "unpacked-by-a-test";

pub struct Stored {
    pub commit: &'static str,
    /// The state names the backup target in it, and the controllers' ports.
    pub folder: &'static str,
    pub port: u16,
    pub runtime: &'static str,
}

pub struct Upgraded {
    pub folder: PathBuf,
    /// The one that the cluster must have.
    level: u32,
    processes: Vec<Process>,
}

/// A file that the version with this commit has written.
pub fn released_file(commit: &str, name: &str) -> Result<PathBuf> {
    let folder =
        std::env::var_os("PONTOON_RELEASED_DATA").map_or_else(|| in_repository("../shared/released"), PathBuf::from);
    let file = folder.join(commit).join(name);
    ensure!(file.is_file(), "there is no {}; set PONTOON_RELEASED_DATA", file.display());
    Ok(file)
}

impl Stored {
    pub fn archive(&self) -> Result<PathBuf> {
        released_file(self.commit, "data.tar.zst")
    }

    pub fn run(&self, test: impl FnOnce(&mut Upgraded) -> Result<()>) -> Result<()> {
        let mut cluster =
            Upgraded { folder: self.unpack()?, level: pontoon_model::OLDEST_LEVEL, processes: Vec::new() };
        let tested = self.start(&mut cluster).and_then(|()| test(&mut cluster));
        if tested.is_err() {
            cluster.processes.iter().for_each(|process| eprintln!("{}", process.log_tail()));
        }
        tested.and(cluster.remove())
    }

    fn unpack(&self) -> Result<PathBuf> {
        let folder = PathBuf::from(self.folder);
        if folder.join(MARKER).exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir(&folder).with_context(|| format!("cannot create {}; move it away if it exists", self.folder))?;
        fs::write(folder.join(MARKER), "")?;
        let mut tar = Command::new("tar");
        // All but the first have the folder's own name at the top.
        tar.args(["--zstd", "--numeric-owner", "--transform=s,^pontoon-[^/]*,.,S", "-C", self.folder, "-xpf"])
            .arg(self.archive()?);
        output_of(&mut tar)?.ok()?;
        renew_certificates(&folder)?;
        Ok(folder)
    }

    fn start(&self, cluster: &mut Upgraded) -> Result<()> {
        let Self { folder, port, runtime, .. } = self;
        let [rest, grpc, tls] = [700, 710, 443].map(|offset| port + offset);
        let ports = format!("--port {port} --rest-port {rest} --grpc-port {grpc} --tls-port {tls}");
        let mut lines = vec![format!("dev --runtime {runtime} --data-dir {folder}/data {ports}")];
        if cluster.folder.join("north").exists() {
            lines.push(format!("agent --config {folder}/north/config.toml"));
        }
        for line in lines {
            let args = Vec::from_iter(line.split(' '));
            let log = cluster.folder.join(args[0]).with_extension("log");
            let variables = vec![cluster.config_home(), ("PONTOON_LOG".to_owned(), "warn".to_owned())];
            cluster.processes.push(Process::start_with(args[0], &args, log, variables)?);
        }
        until("all machines and servos to be back", START_TIMEOUT, || {
            let machines = cluster.json("upgrade --check")?["running"].take();
            ensure!(machines.as_array().context("no machines")?.iter().all(|one| one["connected"] == true));
            let status = cluster.json("status")?;
            ensure!(status["feature_level"] == cluster.level, "{status}");
            ensure!(status["servos"] == status["servos_ready"], "{status}");
            Ok(())
        })
    }
}

/// They are valid for 90 days. Their keys, by which the cluster knows its machines, stay.
fn renew_certificates(folder: &Path) -> Result<()> {
    let machines = fs::read_dir(folder.join("data"))?.flatten().map(|entry| entry.path()).chain([folder.join("north")]);
    let authority = format!("-CA {0}/ca.pem -CAkey {0}/ca-key.pem", folder.join("data/ca").display());
    let request = "x509 -x509toreq -in cert.pem -key key.pem -copy_extensions copy -out request.pem";
    let sign = format!("x509 -req -in request.pem {authority} -days 90 -copy_extensions copy -out cert.pem");
    for tls in machines.map(|machine| machine.join("tls")).filter(|tls| tls.exists()) {
        for line in [request, &sign] {
            output_of(Command::new("openssl").args(line.split(' ')).current_dir(&tls))?.ok()?;
        }
    }
    Ok(())
}

pub fn output_of(command: &mut Command) -> Result<Output> {
    let output = command.output().with_context(|| format!("cannot run {command:?}"))?;
    let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    Ok(Output { code: output.status.code().unwrap_or(-1), stdout, stderr })
}

impl Upgraded {
    /// Each line must succeed, and leave the level as it is.
    pub fn all(&self, lines: &[&str]) -> Result<()> {
        lines.iter().try_for_each(|line| self.checked(line)?.ok().map(drop).context(line.to_string()))
    }

    pub fn finalize(&mut self) -> Result<()> {
        self.level = pontoon_model::NEWEST_LEVEL;
        self.all(&["upgrade --finalize"])
    }

    /// For a feature that is newer than the data.
    pub fn waits(&self, line: &str) -> Result<()> {
        let said = self.checked(line)?.failed(1)?;
        ensure!(said.contains("pontoon upgrade --finalize"), "{line}: {said}");
        Ok(())
    }

    pub fn until_prints(&self, line: &str, part: &str) -> Result<()> {
        until(&format!("`{line}` to print {part}"), START_TIMEOUT, || {
            let printed = self.run(line)?.ok()?;
            ensure!(printed.contains(part), "{printed}");
            Ok(())
        })
    }

    fn checked(&self, line: &str) -> Result<Output> {
        let (begun, output) = (Instant::now(), self.run(line)?);
        eprintln!("{:>5.1} s  pontoon {line}", begun.elapsed().as_secs_f32());
        let level = self.json("upgrade --check")?["feature_level"].take();
        ensure!(level == self.level, "after `{line}`, the level is {level} and not {}: {output:?}", self.level);
        Ok(output)
    }

    /// Whatever its exit code is, since these clusters have problems on purpose.
    fn json(&self, line: &str) -> Result<Value> {
        let output = self.run(&format!("{line} -o json"))?;
        serde_json::from_str(&output.stdout).with_context(|| format!("{line}: {output:?}"))
    }

    /// A shell splits the line, as in a user's script.
    fn run(&self, line: &str) -> Result<Output> {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!("exec timeout {COMMAND_TIMEOUT} \"$0\" {line}")]).arg(binary::pontoon()?);
        output_of(shell.current_dir(&self.folder).envs([self.config_home()]))
    }

    fn config_home(&self) -> (String, String) {
        ("XDG_CONFIG_HOME".to_owned(), format!("{}/home/.config", self.folder.display()))
    }

    fn remove(mut self) -> Result<()> {
        let stopped = Vec::from_iter(self.processes.iter_mut().rev().map(Process::stop));
        let settings: toml::Table = fs::read_to_string(self.folder.join("data/cluster.toml"))?.parse()?;
        docker::clean(settings["cluster"].as_str().context("the cluster has no name")?)?;
        fs::remove_dir_all(&self.folder)?;
        stopped.into_iter().collect()
    }
}
