//! An S3 bucket for backups: MinIO on the router. So a site that is cut off from the others still reaches it.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::{Machines, Site, images};
use crate::docker::docker;
use crate::{http, until};

const PORT: u16 = 9000;

pub struct Bucket {
    pub endpoint: String,
    folder: TempDir,
}

impl Bucket {
    pub const URL: &str = "s3://backups/lab";
    pub const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "lab-user"), ("AWS_SECRET_ACCESS_KEY", "lab-secret")];

    /// MinIO's program, which needs no libraries.
    pub fn program() -> Result<PathBuf> {
        installed("minio")
    }

    /// rclone's program, to copy to a machine.
    pub fn client() -> Result<PathBuf> {
        Ok(fs::canonicalize(installed("rclone")?)?)
    }

    /// It runs for as long as the machines do.
    pub fn start(machines: &Machines) -> Result<Self> {
        let (network, folder) = (machines.network(), tempfile::tempdir()?);
        fs::create_dir(folder.path().join("backups"))?;
        let bucket = Self { endpoint: format!("http://{}:{PORT}", network.router_address(Site::A)), folder };
        bucket.serve(machines, Self::KEYS[1].1)?;
        Ok(bucket)
    }

    /// From now on it accepts only this secret key.
    pub fn change_secret(&self, machines: &Machines, secret: &str) -> Result<()> {
        docker(&["rm", "--force", &container(machines)])?;
        self.serve(machines, secret)
    }

    fn serve(&self, machines: &Machines, secret: &str) -> Result<()> {
        let (network, Self { endpoint, folder }) = (machines.network(), self);
        let address = endpoint.trim_start_matches("http://");
        let options = [
            format!("--name={}", container(machines)),
            format!("--label={}", machines.label()),
            format!("--network=container:{}", network.router()),
            format!("--volume={}:/minio:ro", Self::program()?.display()),
            format!("--volume={}:/data", folder.path().display()),
            format!("--env=MINIO_ROOT_USER={}", Self::KEYS[0].1),
            format!("--env=MINIO_ROOT_PASSWORD={secret}"),
            images::machine()?,
        ];
        let mut args =
            vec!["run", "--detach", "--cgroup-parent=/", "--env=MINIO_UPDATE=off", "--env=MINIO_BROWSER=off"];
        args.extend(options.iter().map(String::as_str));
        docker(&[&args[..], &["/minio", "server", "--quiet", "--address", address, "/data"]].concat())?;
        until("the bucket", Duration::from_secs(60), || {
            let (status, _) = http::send(|client| client.get(format!("{endpoint}/minio/health/cluster")))?;
            ensure!(status == 200, "it answers {status}");
            Ok(())
        })
    }

    /// While it is lost, packets to it are dropped.
    pub fn set_lost(&self, machines: &Machines, is_lost: bool) -> Result<()> {
        let action = if is_lost { "-A" } else { "-D" };
        machines.network().on_router(&format!("iptables {action} INPUT -p tcp --dport {PORT} -j DROP")).map(drop)
    }

    /// Has a folder for each object.
    pub fn folder(&self) -> PathBuf {
        self.folder.path().join("backups/lab")
    }
}

fn installed(program: &str) -> Result<PathBuf> {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&folders).map(|folder| folder.join(program)).find(|path| path.is_file());
    found.with_context(|| format!("{program} is not installed; `make setup` takes it from conda-forge"))
}

fn container(machines: &Machines) -> String {
    format!("{}-bucket", machines.network().router())
}
