//! The steps of a primary. It takes clients only once a voter has all of its WAL, and only as long as a voter is connected,
//! unless it is ordered to commit alone.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use pontoon_model::{CollectMap, MemberId, MemberState, Protection, ServiceSettings, Stage};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::server::StartAs;
use super::server::{Data, SYNCHRONOUS, Shutdown, Status, VOTER, slot};
use super::{QUICK, Role, STEADY, Step, broken, down};
use crate::data::replication::admission::Admission;

/// It has replayed its WAL before, so a promotion only writes a few files.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Controllers that have a leader answer the report of a crash much sooner, and a failover is faster than crash recovery.
const ELECTION_WAIT: Duration = Duration::from_secs(5);
const ACCOUNTS_RETRY: Duration = Duration::from_secs(10);
/// Between two searches for data that standbys lack. Each lists all files.
const SEARCH_EVERY: Duration = Duration::from_secs(10);
/// For how long it is watched closely while clients wait.
const EAGER: Duration = Duration::from_secs(5);

const STATUS: &str = r"SELECT pg_is_in_recovery() AS in_recovery, current_setting('synchronous_standby_names') AS synchronous,
    (SELECT source = 'command line' FROM pg_settings WHERE name = 'synchronous_standby_names') AS is_pinned,
    CASE WHEN pg_is_in_recovery() THEN 0 ELSE pg_current_wal_flush_lsn() - '0/0' END AS flushed,
    CASE WHEN pg_is_in_recovery() THEN 0 ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int END AS timeline,
    md5(pg_read_binary_file('postgresql.auto.conf')) AS settings,
    EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) setting
        WHERE setting ~* '^synchronous_commit=(off|local|false|no|0)$') AS is_asynchronous,
    (SELECT coalesce(json_object_agg(substr(slot_name, 10), (SELECT row_to_json(standby) FROM (
        SELECT application_name AS name, coalesce(flush_lsn - '0/0', 0) AS flushed, replay_lsn - '0/0' AS replayed
        FROM pg_stat_replication WHERE pid = active_pid) standby)), '{}')
     FROM pg_replication_slots WHERE slot_name ~ '^pontoon_m\d+$') AS slots";
/// Each unlogged table has a file whose name ends in `_init`. Unlike the catalog, these show from any database.
const HAS_UNREPLICATED_DATA: &str = r"SELECT
    EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary)
    OR EXISTS (SELECT FROM pg_database, pg_ls_dir('base/' || oid, true, false) file WHERE file LIKE '%\_init')";
/// ALTER SYSTEM writes only to a file, so standbys get its settings from this table. They leave out the same lines (`without_ours`).
const STORE_SETTINGS: &str = r"CREATE TABLE IF NOT EXISTS public.pontoon_settings (content bytea NOT NULL);
    WITH old AS (DELETE FROM public.pontoon_settings) INSERT INTO public.pontoon_settings SELECT convert_to(regexp_replace(
        pg_read_file('postgresql.auto.conf'),
        '^(primary_|recovery_|restore_command|synchronous_standby_names|wal_retrieve_retry_interval).*\n', '', 'gn'), getdatabaseencoding())";

#[derive(Deserialize)]
struct Primary {
    in_recovery: bool,
    synchronous: String,
    /// Whether it was started so that `synchronous` cannot change.
    is_pinned: bool,
    flushed: u64,
    timeline: u32,
    /// A hash of what was set with ALTER SYSTEM.
    settings: String,
    /// Whether a database or a role has turned `synchronous_commit` off.
    is_asynchronous: bool,
    /// `None` for a member that is not connected.
    slots: BTreeMap<MemberId, Option<Standby>>,
}

#[derive(Deserialize)]
struct Standby {
    name: String,
    flushed: u64,
    replayed: Option<u64>,
}

pub(super) struct Leading {
    admission: Admission,
    /// Whether its volume says that it has served in this epoch.
    is_noted: bool,
    /// When to bring roles and passwords up to date, unless that is done.
    accounts_due: Option<Instant>,
    search_due: Instant,
    /// What was last applied.
    password: Option<String>,
    settings: String,
}

impl Default for Leading {
    fn default() -> Self {
        let (admission, now, settings) = (Admission::default(), Instant::now(), String::new());
        Self { admission, is_noted: false, accounts_due: Some(now), search_due: now, password: None, settings }
    }
}

impl Step<'_> {
    /// Only for a server that has run without a break since it reported its position. So each timeline is begun once, from the WAL that
    /// won the election.
    pub(super) async fn promote(&mut self) -> io::Result<(Role, Duration)> {
        let status: Primary = self.server.row(STATUS).await?;
        self.keep_slots(&status).await?;
        self.server.reserve_timeline(self.orders.term.timeline).await?;
        self.server.execute("SELECT CASE WHEN pg_is_in_recovery() THEN pg_promote(false) END").await?;
        let began = Instant::now();
        while self.server.execute("SELECT pg_is_in_recovery()").await? == "t" {
            if began.elapsed() > PROMOTION_TIMEOUT {
                return Ok(down(format!("its promotion took more than {} s", PROMOTION_TIMEOUT.as_secs())));
            }
            sleep(QUICK / 2).await;
        }
        Ok((Role::Leading(Leading::default()), Duration::ZERO))
    }

    /// After a restart of the agent, or for the single server. A member that has stopped reports that, and waits for an election.
    /// If none comes, as without controllers, it starts again as the primary. That is safe: like any primary, it takes clients only once a
    /// voter of its epoch has all of its WAL.
    pub(super) async fn resume_leading(&mut self) -> io::Result<(Role, Duration)> {
        if !self.orders.standalone && self.server.data().await? == Data::Missing {
            return Ok(broken("its data is gone"));
        }
        match self.server.status().await? {
            Status::Ready => Ok((Role::Leading(Leading::default()), Duration::ZERO)),
            _ if self.orders.standalone => {
                self.outputs.report(MemberState::Starting);
                Ok((Role::Unknown, 10 * QUICK))
            }
            Status::Stopped if self.may_start_again().await? => {
                self.server.configure(&[]).await?;
                self.start(StartAs::Primary).await?;
                Ok((Role::Unknown, 10 * QUICK))
            }
            Status::Stopped => Err(self.server.exited().await),
            Status::Starting => {
                self.outputs.report(MemberState::Down { why: "it is recovering from a crash".into() });
                Ok((Role::Unknown, 10 * QUICK))
            }
        }
    }

    async fn may_start_again(&mut self) -> io::Result<bool> {
        let is_due = self.outputs.down_since.is_some_and(|since| since.elapsed() > ELECTION_WAIT);
        Ok(is_due && self.orders.term.stage == Stage::Protected && self.server.has_served(self.outputs.epoch).await?)
    }

    pub(super) async fn lead(&mut self, mut leading: Leading) -> io::Result<(Role, Duration)> {
        let (status, term): (Primary, _) = (self.server.row(STATUS).await?, self.orders.term);
        if status.in_recovery || (!self.orders.standalone && status.timeline != term.timeline) {
            return Ok(down("it was restarted"));
        }
        if term.stage == Stage::HandingOver {
            return self.hand_over().await;
        }
        self.keep_password(&mut leading).await?;
        let has_slots = self.keep_slots(&status).await?;
        let is_synchronous = status.synchronous == SYNCHRONOUS;
        let suspension = self.server.shell.suspension_not_ended(&term).await?;
        if term.stage == Stage::Single {
            leading.admission.is_open = true;
        } else if suspension.is_some() && matches!(term.protection, Protection::Suspended { .. }) {
            if status.is_pinned {
                return Ok(down("it restarts, so that it can commit without a standby"));
            }
            if !status.synchronous.is_empty() {
                self.wait_for("").await?;
            }
            leading.admission.open_alone();
        } else if !is_synchronous || suspension.is_some() {
            if leading.admission.confirmed.take().is_some() && suspension.is_none() {
                self.outputs.close();
                leading.admission.is_open = false;
            }
            self.wait_for(SYNCHRONOUS).await?;
            // Commits wait once the checkpointer has read the setting, which it does before a checkpoint.
            self.server.checkpoint().await?;
            if let Some(since) = suspension {
                self.server.shell.note_resumed(since).await?;
            }
            leading.admission.wait_again();
        } else {
            leading.note(&status, has_slots.then_some(term.revision));
        }
        if !leading.admission.is_open {
            self.outputs.close();
            self.outputs.report(MemberState::Isolated);
        } else {
            self.outputs.open(true);
            self.maintain(&mut leading, &status).await?;
            self.outputs.report(MemberState::Serving { confirmed: leading.admission.confirmed });
        }
        let is_waiting = term.stage != Stage::Single && leading.admission.confirmed != Some(term.revision);
        let pause = if is_waiting && leading.admission.since.elapsed() < EAGER {
            QUICK * if leading.admission.is_open { 5 } else { 1 }
        } else {
            STEADY
        };
        Ok((Role::Leading(leading), pause))
    }

    /// What can wait until clients are served.
    async fn maintain(&mut self, leading: &mut Leading, status: &Primary) -> io::Result<()> {
        if !self.orders.standalone && !std::mem::replace(&mut leading.is_noted, true) {
            self.server.note_served(self.outputs.epoch).await?;
        }
        if leading.accounts_due.take_if(|due| *due <= Instant::now()).is_some() && !self.orders.standalone {
            if let Some(why) = self.server.set_up_accounts().await? {
                tracing::error!(servo = %self.outputs.servo, why, "cannot bring the roles and passwords of a service up to date; retrying");
                leading.accounts_due = Some(Instant::now() + ACCOUNTS_RETRY);
            }
            leading.password = None;
        }
        if leading.settings != status.settings {
            self.server.execute(STORE_SETTINGS).await?;
            leading.settings.clone_from(&status.settings);
        }
        if leading.search_due <= Instant::now() {
            // A failed step may cause a failover, which this search is not worth.
            match self.server.execute(HAS_UNREPLICATED_DATA).await {
                Ok(found) => self.outputs.note_unreplicated_data(found == "t"),
                Err(error) => tracing::warn!(servo = %self.outputs.servo, %error, "cannot look for unlogged tables"),
            }
            leading.search_due = Instant::now() + SEARCH_EVERY;
        }
        self.outputs.note(|notes| notes.has_asynchronous_commits = status.is_asynchronous);
        let lag = |(id, standby): (&MemberId, &Option<Standby>)| {
            Some((*id, status.flushed.saturating_sub(standby.as_ref()?.replayed?)))
        };
        self.outputs.set_lag(status.slots.iter().filter_map(lag).collect_map());
        Ok(())
    }

    /// Sets `synchronous_standby_names`, which also releases the commits that wait if it is empty.
    async fn wait_for(&mut self, standbys: &str) -> io::Result<()> {
        self.server
            .execute("ALTER SYSTEM RESET synchronous_standby_names; ALTER SYSTEM RESET synchronous_commit")
            .await?;
        self.server.configure(&[("synchronous_standby_names", standbys)]).await?;
        let began = Instant::now();
        while self.server.execute("SHOW synchronous_standby_names").await? != standbys {
            if began.elapsed() > EAGER {
                return Err(io::Error::other("PostgreSQL does not read its configuration; its log says why"));
            }
            sleep(QUICK).await;
        }
        Ok(())
    }

    async fn keep_password(&mut self, leading: &mut Leading) -> io::Result<()> {
        if leading.password.as_ref() == Some(&self.orders.password) {
            return Ok(());
        }
        let (role, password) = (ServiceSettings::REPLICATION_ROLE, self.orders.password.replace('\'', "''"));
        let sql = format!(
            "DO $$ BEGIN CREATE ROLE {role}; EXCEPTION WHEN duplicate_object THEN END $$;
             ALTER ROLE {role} LOGIN REPLICATION PASSWORD '{password}';
             DO $$ BEGIN GRANT pg_use_reserved_connections TO {role}; EXCEPTION WHEN undefined_object THEN END $$;
             GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text),
                 pg_read_binary_file(text, bigint, bigint, boolean) TO {role}"
        );
        self.server.execute(&sql).await?;
        leading.password = Some(self.orders.password.clone());
        Ok(())
    }

    /// Lets exactly the ordered standbys in. Returns whether that was so before.
    async fn keep_slots(&mut self, status: &Primary) -> io::Result<bool> {
        let existing: BTreeSet<MemberId> = status.slots.keys().copied().collect();
        for member in self.orders.standbys.difference(&existing) {
            let slot = slot(*member);
            let sql = format!(
                "SELECT pg_create_physical_replication_slot('{slot}', true) \
                 WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '{slot}')"
            );
            self.server.execute(&sql).await?;
        }
        for member in existing.difference(&self.orders.standbys) {
            // If the standby is still or again connected, the next step tries again.
            let slot = slot(*member);
            let sql = format!(
                "DO $$ BEGIN PERFORM pg_terminate_backend(active_pid), pg_sleep(0.02) FROM pg_replication_slots \
                     WHERE slot_name = '{slot}' AND active; \
                 PERFORM pg_drop_replication_slot('{slot}'); EXCEPTION WHEN object_in_use OR undefined_object THEN END $$"
            );
            self.server.execute(&sql).await?;
        }
        Ok(existing == self.orders.standbys)
    }

    /// After a clean shutdown the standbys have all WAL, also of commits that did not wait, and this member needs no rewind.
    async fn hand_over(&mut self) -> io::Result<(Role, Duration)> {
        self.server.checkpoint().await?;
        self.outputs.close();
        self.server.stop(Shutdown::Fast).await?;
        Ok((Role::Stopped(MemberState::handed_over()), Duration::ZERO))
    }
}

impl Leading {
    /// Opens or closes by what the standbys have. `revision` is given if the slots are as it says.
    fn note(&mut self, status: &Primary, revision: Option<u32>) {
        let voters = status.slots.values().flatten().filter(|standby| standby.name == VOTER);
        self.admission.note(status.flushed, voters.map(|standby| standby.flushed).max(), revision);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::replication::admission::ALONE;

    fn status(flushed: u64, standbys: &[(&str, u64)]) -> Primary {
        let standby = |(id, (name, flushed)): (u32, &(&str, u64))| {
            (MemberId(id), Some(Standby { name: (*name).into(), flushed: *flushed, replayed: None }))
        };
        let (synchronous, slots) = (SYNCHRONOUS.into(), (1..).zip(standbys).map(standby).collect());
        Primary {
            in_recovery: false,
            synchronous,
            is_pinned: true,
            flushed,
            timeline: 2,
            settings: String::new(),
            is_asynchronous: false,
            slots,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn clients_are_taken_once_a_voter_has_caught_up_and_until_none_is_left() {
        let mut leading = Leading::default();
        leading.note(&status(100, &[(VOTER, 90), ("pontoon_joining", 100)]), Some(7));
        assert!(!leading.admission.is_open);
        leading.note(&status(120, &[(VOTER, 100)]), Some(7));
        assert!(leading.admission.is_open && leading.admission.confirmed == Some(7));

        // A member leaves. What it alone has acknowledged lies before the moment in which its slot is gone.
        leading.note(&status(200, &[(VOTER, 150), (VOTER, 200)]), None);
        leading.note(&status(210, &[(VOTER, 200)]), Some(8));
        assert!(leading.admission.is_open && leading.admission.confirmed == Some(7));
        leading.note(&status(220, &[(VOTER, 210)]), Some(8));
        assert_eq!(leading.admission.confirmed, Some(8));

        tokio::time::advance(ALONE + QUICK).await;
        leading.note(&status(230, &[("pontoon_joining", 230)]), Some(8));
        assert!(!leading.admission.is_open);
        leading.note(&status(230, &[(VOTER, 220)]), Some(8));
        assert!(!leading.admission.is_open);
    }
}
