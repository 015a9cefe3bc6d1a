//! Gives a container the rules that pass its answers to the mirror.

use std::process::Stdio;

use pontoon_mirror::rules::{CHAIN, GroupNetwork, rules};
use tokio::io::AsyncWriteExt;

use crate::host::iptables::{LOCK_WAIT, check_output, command, with_timeout};

/// Does nothing if the container of this process has them.
pub(in crate::runtime) async fn add(pid: u32, group: Option<GroupNetwork>) -> Result<(), String> {
    if exist(pid).await {
        return Ok(());
    }
    run(pid, &["iptables-restore", "--noflush"], &rules(group)).await
}

pub(in crate::runtime) async fn exist(pid: u32) -> bool {
    run(pid, &["iptables", "-t", "mangle", "-S", CHAIN], "").await.is_ok()
}

async fn run(pid: u32, words: &[&str], input: &str) -> Result<(), String> {
    let mut nsenter = command("nsenter");
    nsenter.arg(format!("--net=/proc/{pid}/ns/net")).args(words).args(["--wait", LOCK_WAIT]).stdin(Stdio::piped());
    let output = with_timeout(async {
        let mut child = nsenter.spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes()).await?;
        }
        child.wait_with_output().await
    });
    check_output(words[0], output.await).map(drop)
}
