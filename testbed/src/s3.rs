//! An S3-compatible store on loopback: moto, which keeps everything in memory.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::cluster::PATIENCE;
use crate::http;
use crate::ports::free_ports;
use crate::until;

pub struct S3 {
    pub address: SocketAddr,
    log: PathBuf,
    process: Child,
}

/// The folder of programs that tests take from PyPI.
pub fn python_tools() -> Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../hack/python-tools.sh");
    let output = Command::new(script).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().into())
}

impl S3 {
    /// Starts it with an empty bucket; its log goes to `folder`.
    pub fn start(folder: &Path, bucket: &str) -> Result<Self> {
        let address = free_ports(1)?[0];
        let log = folder.join("moto.log");
        let mut store = Self { address, process: spawn(address, &log)?, log };
        store.create(bucket)?;
        Ok(store)
    }

    /// Ends it, and forgets what it had.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        Ok(())
    }

    /// Starts it again, with an empty bucket.
    pub fn restart(&mut self, bucket: &str) -> Result<()> {
        self.process = spawn(self.address, &self.log)?;
        self.create(bucket)
    }

    pub fn enable_versioning(&self, bucket: &str) -> Result<()> {
        let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        let (status, body) =
            http::send(|client| client.put(format!("{}/{bucket}?versioning", self.url())).body(enabled))?;
        ensure!(status == 200, "{status}: {body}");
        Ok(())
    }

    /// From now on it checks signatures and session tokens. Returns the variables of the only keys that it accepts.
    pub fn require_temporary_keys(&self) -> Result<Vec<(&'static str, String)>> {
        let call = |service: &str, form: &[(&str, &str)]| {
            // This header tells moto which service is meant.
            let scope = format!("AWS4-HMAC-SHA256 Credential=x/20260101/us-east-1/{service}/aws4_request, Signature=x");
            let (status, body) =
                http::send(|client| client.post(self.url()).header("authorization", scope).form(form))?;
            ensure!(status == 200, "{status}: {body}");
            Ok(body)
        };
        let all = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;
        let (role, arn) = (("RoleName", "all"), "arn:aws:iam::123456789012:role/all");
        call("iam", &[("Action", "CreateRole"), role, ("AssumeRolePolicyDocument", "{}")])?;
        call("iam", &[("Action", "PutRolePolicy"), role, ("PolicyName", "all"), ("PolicyDocument", all)])?;
        let keys = call("sts", &[("Action", "AssumeRole"), ("RoleArn", arn), ("RoleSessionName", "test")])?;
        let (status, body) = http::send(|client| client.post(format!("{}/moto-api/reset-auth", self.url())).body("0"))?;
        ensure!(status == 200, "{status}: {body}");
        let variable = |(variable, tag): (&'static str, &str)| {
            let value = keys.split_once(&format!("<{tag}>")).and_then(|(_, rest)| rest.split_once('<'));
            Ok((variable, value.with_context(|| format!("no {tag} in {keys}"))?.0.to_owned()))
        };
        let tags = [
            ("AWS_ACCESS_KEY_ID", "AccessKeyId"),
            ("AWS_SECRET_ACCESS_KEY", "SecretAccessKey"),
            ("AWS_SESSION_TOKEN", "SessionToken"),
        ];
        tags.into_iter().map(variable).collect()
    }

    /// The method and the path of each request so far.
    pub fn requests(&self) -> Result<Vec<(&'static str, String)>> {
        let request = |line: &str| {
            let is_there =
                |method| Some((method, line.split_once(&format!("{method} /"))?.1.split(' ').next()?.into()));
            ["GET", "HEAD", "PUT", "POST", "DELETE"].into_iter().find_map(is_there)
        };
        Ok(std::fs::read_to_string(&self.log)?.lines().filter_map(request).collect())
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    fn create(&mut self, bucket: &str) -> Result<()> {
        let url = format!("{}/{bucket}", self.url());
        until("the S3 store", PATIENCE, || {
            let (status, body) = http::send(|client| client.put(&url))?;
            ensure!(status == 200, "{status}: {body}");
            Ok(())
        })
    }
}

fn spawn(address: SocketAddr, log: &Path) -> Result<Child> {
    let log = File::create(log)?;
    let mut command = Command::new(python_tools()?.join("moto_server"));
    command.args(["--host", &address.ip().to_string(), "--port", &address.port().to_string()]);
    let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn();
    child.context("moto_server does not start")
}

impl Drop for S3 {
    fn drop(&mut self) {
        // Fails if it has ended.
        let _ = self.kill();
    }
}
