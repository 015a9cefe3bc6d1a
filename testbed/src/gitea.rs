//! A real Gitea on loopback, with the users `owner` and `outsider`.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::ports::free_ports;
use crate::{http, until};

const PASSWORD: &str = "only-for-this-test";

pub struct Gitea {
    pub web: SocketAddr,
    pub ssh: SocketAddr,
    /// Of `owner`, with the permissions that the manual asks for.
    pub token: String,
    folder: TempDir,
    process: Option<Child>,
}

impl Gitea {
    pub fn usable() -> Result<()> {
        Command::new("gitea").arg("--version").output().map(drop).context("gitea is not installed")
    }

    pub fn start() -> Result<Self> {
        let ports = free_ports(2)?;
        let mut gitea =
            Self { web: ports[0], ssh: ports[1], token: String::new(), folder: tempfile::tempdir()?, process: None };
        let config = include_str!("gitea.ini").replace("@WEB@", &gitea.web.port().to_string());
        std::fs::write(gitea.folder.path().join("app.ini"), config.replace("@SSH@", &gitea.ssh.port().to_string()))?;
        gitea.run("migrate")?;
        for user in ["owner", "outsider"] {
            gitea.run(&format!("admin user create --username {user} --email {user}@example.org --password {PASSWORD} --must-change-password=false"))?;
        }
        gitea.token = gitea.create_token("write:repository,write:issue,read:user")?;
        gitea.restart()?;
        Ok(gitea)
    }

    /// One of the user `owner`.
    pub fn create_token(&self, scopes: &str) -> Result<String> {
        let options = format!("--username owner --token-name {scopes} --scopes {scopes}");
        let printed = self.run(&format!("admin user generate-access-token --raw {options}"))?;
        // On a busy machine, it also prints lines of its log.
        Ok(printed.lines().filter(|line| !line.contains(' ')).collect())
    }

    fn command(&self, arguments: &str) -> Command {
        let (mut command, folder) = (Command::new("gitea"), self.folder.path());
        command.arg("--work-path").arg(folder).arg("--config").arg(folder.join("app.ini")).args(arguments.split(' '));
        command.env("HOME", folder).stdin(Stdio::null());
        command
    }

    fn run(&self, arguments: &str) -> Result<String> {
        let output = self.command(arguments).output()?;
        ensure!(output.status.success(), "gitea {arguments}: {output:?}");
        // Log lines may come first.
        Ok(String::from_utf8(output.stdout)?.lines().next_back().unwrap_or_default().to_owned())
    }

    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut process) = self.process.take() {
            process.kill()?;
            process.wait()?;
        }
        Ok(())
    }

    pub fn restart(&mut self) -> Result<()> {
        self.kill()?;
        self.process = Some(self.command("web").spawn()?);
        until("Gitea", Duration::from_secs(90), || self.get("/version").map(drop))
    }

    /// Its next start has another SSH host key.
    pub fn forget_host_key(&self) -> Result<()> {
        Ok(std::fs::remove_dir_all(self.folder.path().join("data/ssh"))?)
    }

    /// The URL to which `user` pushes.
    pub fn push_url(&self, user: &str, repository: &str) -> String {
        format!("http://{user}:{PASSWORD}@{}/{repository}.git", self.web)
    }

    pub fn get(&self, path: &str) -> Result<Value> {
        self.send("owner", "GET", path, &Value::Null)
    }

    pub fn send(&self, user: &str, method: &str, path: &str, body: &Value) -> Result<Value> {
        let (method, url) = (method.parse()?, format!("http://{}/api/v1{path}", self.web));
        let (status, answer) =
            http::send(|client| client.request(method, url).basic_auth(user, Some(PASSWORD)).json(body))?;
        ensure!(status < 300, "{path}: {status} {answer}");
        Ok(if answer.is_empty() { Value::Null } else { serde_json::from_str(&answer)? })
    }
}

impl Drop for Gitea {
    fn drop(&mut self) {
        // Fails if it has ended.
        let _ = self.kill();
    }
}
