//! The Valkey server of a member, through one `valkey-cli` that stays open.

use std::collections::BTreeSet;
use std::io;

use pontoon_model::{Digest, MemberId, MemberOrders, ReplicationRow, ServoId, WalPosition};

use crate::data::replication::dialog::Dialog;
use crate::data::replication::shell::{ANSWER_TIMEOUT, Shell, number, unexpected};
use crate::runtime::Runtime;

const CLIENT: &str = r#"REDISCLI_AUTH="$SERVICE_PASSWORD" exec valkey-cli --raw"#;
/// Before the number of a member, in the name of its user.
const USER: &str = "pontoon_m";
const RIGHTS: &str = "+psync +replconf +ping +config|get +acl|list";

pub(super) struct Server {
    pub(super) shell: Shell,
    client: Dialog,
}

/// What `INFO` has printed.
pub(super) struct Info(String);

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Standby {
    pub(super) id: MemberId,
    pub(super) votes: bool,
    pub(super) offset: u64,
}

/// Which copy a member's files are.
#[derive(Debug, Clone, Copy)]
pub(super) struct Origin {
    pub(super) timeline: u32,
    pub(super) is_primary: bool,
}

impl Server {
    pub(super) async fn attach(runtime: &dyn Runtime, servo: ServoId) -> io::Result<Self> {
        let shell = Shell::attach(runtime, servo, concat!(include_str!("member.sh"), "\nattach")).await?;
        Ok(Self { shell, client: Dialog::open(runtime, servo, CLIENT, "ECHO").await? })
    }

    /// Fails unless each line is answered with `OK` or a number.
    pub(super) async fn command(&mut self, lines: &str) -> io::Result<()> {
        let answer = self.client.ask(lines, ANSWER_TIMEOUT).await?;
        let refusal = answer.lines().find(|line| !line.starts_with("OK") && line.parse::<u64>().is_err());
        refusal.map_or(Ok(()), |why| Err(io::Error::other(format!("Valkey has refused a command: {why}"))))
    }

    pub(super) async fn info(&mut self) -> io::Result<Info> {
        self.client.ask("INFO server persistence replication", ANSWER_TIMEOUT).await.map(Info)
    }

    /// Sends the standbys something that touches no key, and asks them for their offsets. They answer only once a
    /// second by themselves. Must not be called while writes are paused.
    pub(super) async fn send_heartbeat(&mut self) -> io::Result<Info> {
        self.client.ask("SPUBLISH pontoon alive\nINFO replication\nWAIT 9 1", ANSWER_TIMEOUT).await.map(Info)
    }

    /// Commands that write wait, and do not fail. It ends by itself unless it is repeated.
    pub(super) async fn pause_writes(&mut self) -> io::Result<()> {
        self.command("CLIENT PAUSE 10000 WRITE").await
    }

    pub(super) async fn resume_writes(&mut self) -> io::Result<()> {
        self.command("CLIENT UNPAUSE").await
    }

    /// Lets exactly these members replicate. Their users are never saved, so no standby copies a server that has
    /// restarted before the cluster has made it the primary again.
    pub(super) async fn let_in(&mut self, standbys: &BTreeSet<MemberId>, orders: &MemberOrders) -> io::Result<()> {
        let users = self.client.ask("ACL USERS", ANSWER_TIMEOUT).await?;
        let present =
            BTreeSet::from_iter(users.lines().filter_map(|name| name.strip_prefix(USER)?.parse().ok()).map(MemberId));
        for MemberId(id) in present.difference(standbys) {
            self.command(&format!("ACL DELUSER {USER}{id}")).await?;
        }
        for MemberId(id) in standbys {
            self.command(&format!("ACL SETUSER {USER}{id} resetpass on >{} {RIGHTS}", password(orders))).await?;
        }
        Ok(())
    }

    /// As at its start: a standby of an address at which nobody listens. It keeps its data and its offset.
    pub(super) async fn detach(&mut self) -> io::Result<()> {
        self.command("REPLICAOF 127.0.0.1 1\nCLIENT KILL TYPE normal\nCLIENT UNPAUSE").await
    }

    /// The primary tells its standbys apart by the address that they announce, which it reads when they connect.
    pub(super) async fn follow(&mut self, orders: &MemberOrders) -> io::Result<()> {
        let info = self.info().await?;
        self.shell.call(&["note_followed", &orders.term.timeline.to_string(), info.replication_id()]).await?;
        let (id, standing) = (orders.member.0, if orders.votes { "voter" } else { "joining" });
        let (host, port) = (ReplicationRow::MEMBERS_NAME, ReplicationRow::port_of(orders.term.primary));
        self.command(&format!(
            "CONFIG SET primaryuser {USER}{id} primaryauth {} replica-announce-ip {standing}-{id}\n\
             CLIENT KILL TYPE primary\nREPLICAOF {host} {port}",
            password(orders)
        ))
        .await
    }

    pub(super) async fn origin(&mut self) -> io::Result<Option<Origin>> {
        let answer = self.shell.call(&["origin"]).await?;
        let Some((timeline, is_primary)) = answer.split_once(' ') else { return Ok(None) };
        Ok(Some(Origin { timeline: number(timeline)?, is_primary: is_primary == "1" }))
    }

    /// The timeline whose primary it has been synchronized with, if that is the last one that it was told to follow.
    pub(super) async fn synchronized_timeline(&mut self, info: &Info) -> io::Result<Option<u32>> {
        let answer = self.shell.call(&["followed"]).await?;
        let Some((timeline, id_before)) = answer.split_once(' ') else { return Ok(None) };
        // It takes the id of its primary. A restart gives it a new one too, but no offset.
        let is_synchronized = info.replication_id() != id_before && info.offset()? > WalPosition::RESTARTED_PRIMARY;
        is_synchronized.then(|| number(timeline)).transpose()
    }

    /// As in [`pontoon_model::MemberDisk`].
    pub(super) async fn progress(&mut self) -> io::Result<Option<u64>> {
        Ok(self.shell.call(&["progress"]).await?.parse().ok())
    }

    pub(super) async fn note_progress(&mut self, offset: u64) -> io::Result<()> {
        self.shell.call(&["note_progress", &offset.to_string()]).await.map(drop)
    }

    pub(super) async fn note_origin(&mut self, Origin { timeline, is_primary }: Origin) -> io::Result<()> {
        self.shell.call(&["note_origin", &timeline.to_string(), if is_primary { "1" } else { "0" }]).await.map(drop)
    }
}

/// A hash needs no quoting.
fn password(orders: &MemberOrders) -> Digest {
    Digest::of(format!("replication:{}", orders.password).as_bytes())
}

impl Info {
    pub(super) fn field(&self, name: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.trim_end().strip_prefix(name)?.strip_prefix(':'))
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        self.field(name) == Some("1")
    }

    pub(super) fn is_primary(&self) -> bool {
        self.field("role") == Some("master")
    }

    /// After a whole copy, its files are the former ones until it has rewritten them.
    pub(super) fn is_saving(&self) -> bool {
        self.is_on("aof_rewrite_in_progress") || self.is_on("aof_rewrite_scheduled")
    }

    fn replication_id(&self) -> &str {
        self.field("master_replid").unwrap_or_default()
    }

    pub(super) fn offset(&self) -> io::Result<u64> {
        number(self.field("master_repl_offset").ok_or_else(|| unexpected(&self.0))?)
    }

    /// The members that have a whole copy. A backup counts as a replica, too.
    pub(super) fn standbys(&self) -> impl Iterator<Item = Standby> {
        self.0.lines().filter_map(|line| {
            let (_, fields) = line.trim_end().strip_prefix("slave")?.split_once(':')?;
            let value = |name: &str| fields.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
            let (standing, id) = value("ip")?.split_once('-')?;
            let offset =
                value("offset")?.parse().ok().filter(|offset| *offset > 0 && value("state") == Some("online"))?;
            Some(Standby { id: MemberId(id.parse().ok()?), votes: standing == "voter", offset })
        })
    }

    pub(super) fn furthest_voter(&self) -> Option<u64> {
        self.standbys().filter(|standby| standby.votes).map(|standby| standby.offset).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_voter_with_a_whole_copy_counts() {
        let line =
            |ip: &str, state: &str, offset| format!("slave0:ip={ip},port=6379,state={state},offset={offset},lag=0\r\n");
        let others =
            [line("127.0.0.1", "online", 90), line("joining-3", "online", 80), line("voter-4", "wait_bgsave", 0)]
                .concat();
        assert_eq!(Info(others.clone()).furthest_voter(), None);
        assert_eq!(Info(others + &line("voter-2", "online", 70)).furthest_voter(), Some(70));
    }
}
