//! Feature levels: they limit what a cluster writes to what every member can read.
//!
//! A new kind of command or version of a row is written only when the replicated level allows it. The leader raises the level
//! when all members have reported that they can read the next one (docs/decisions/0006). If you add a kind or a version, add a
//! line to [`NEEDS`]; if the newest level is released, raise `NEWEST_LEVEL` in `shared/model/src/lib.rs` first.

/// The level of a new cluster.
pub const FIRST: u32 = 1;

/// The newest level that this version of Pontoon can read and write.
pub const NEWEST: u32 = pontoon_model::NEWEST_LEVEL;

/// From this level on there are side releases.
pub(crate) const BESIDE: u32 = 3;

/// From this level on values are sealed.
pub const SEALING: u32 = 3;

/// From this level on deployments run a release command and are watched, and servos are checked by HTTP.
pub(crate) const CAREFUL_DEPLOYS: u32 = 4;

/// From this level on the state knows more about hosts (their architecture, and whether their kernel can limit memory) and builds (their
/// log, and whether the bundle runs everywhere).
pub const FACTS: u32 = 4;

/// From this level on there are webhooks.
pub const WEBHOOKS: u32 = 4;

/// From this level on a failed deployment restores exactly the settings that were changed for it, and builds carry `[scale]` and
/// `[autoscale]`.
pub const UNDO: u32 = 5;

/// From this level on the state knows whether a failover must keep every write.
pub(crate) const LOSSLESS_FAILOVER: u32 = 5;

/// From this level on the state knows about clones of hosts.
pub const CLONES: u32 = 5;

/// From this level on a servo without a health check must stay up for a moment before it is ready.
pub(crate) const MIN_UPTIME: u32 = 5;

/// From this level on a sealed secret may come with a token. Older controllers would take both for the secret.
pub const TOKENS_WITH_SECRETS: u32 = 5;

/// From this level on the state knows the first id of each new app, and webhooks of an app are removed with it.
pub(crate) const FIRST_IDS: u32 = 5;

/// From this level on a client's idempotency key is scoped to its request, and also covers running a job.
pub const SCOPED_KEYS: u32 = 5;

/// Kind, version, and the lowest level at which they may be written. Everything not listed may always be written.
const NEEDS: &[(u16, u16, u32)] = &[
    // ChangeLabels, and the App that has labels.
    (116, 1, 2),
    (1, 2, 2),
    // Trust: members and their certificates.
    (140, 1, 3),
    (141, 1, 3),
    (142, 1, 3),
    (143, 1, 3),
    (144, 1, 3),
    (145, 1, 3),
    (146, 1, 3),
    (147, 1, 3),
    // The Machine that has the site of its token.
    (23, 2, 3),
    // Sealing keys, and the command that seals values again.
    (148, 1, SEALING),
    (149, 1, SEALING),
    (118, 1, SEALING),
    (25, 1, SEALING),
    // RemoveController.
    (130, 1, 3),
    // API tokens: their commands and their row.
    (150, 1, 3),
    (151, 1, 3),
    (152, 1, 3),
    (153, 1, 3),
    (30, 1, 3),
    // SetTiming and its row.
    (160, 1, 3),
    (40, 1, 3),
    // Domains, traffic settings, certificates and keys of balancers: commands and rows.
    (170, 1, 3),
    (171, 1, 3),
    (172, 1, 3),
    (173, 1, 3),
    (174, 1, 3),
    (175, 1, 3),
    (50, 1, 3),
    (51, 1, 3),
    (52, 1, 3),
    (53, 1, 3),
    (54, 1, 3),
    // Certificates ordered by ACME: commands, settings, challenges, orders.
    (176, 1, 3),
    (177, 1, 3),
    (178, 1, 3),
    (179, 1, 3),
    (55, 1, 3),
    (56, 1, 3),
    (57, 1, 3),
    // Addresses of balancers for each other: RegisterPeer and its row.
    (185, 1, 3),
    (60, 1, 3),
    // Balancer ports for process types that do not speak HTTP.
    (180, 1, 3),
    (181, 1, 3),
    (58, 1, 3),
    // Side releases.
    (182, 1, BESIDE),
    (183, 1, BESIDE),
    (184, 1, BESIDE),
    (59, 1, BESIDE),
    // BuildSource, and the rows that have settings.
    (186, 1, CAREFUL_DEPLOYS),
    (2, 2, CAREFUL_DEPLOYS),
    (7, 2, CAREFUL_DEPLOYS),
    // SetAccess and its row.
    (190, 1, 4),
    (66, 1, 4),
    // Access to the ports of servos: SetSources, SetOpenPorts and their rows.
    (191, 1, 4),
    (192, 1, 4),
    (63, 1, 4),
    (64, 1, 4),
    // DescribeHost and the Host that has facts, EndBuild, CancelBuild.
    (193, 1, FACTS),
    (4, 2, FACTS),
    (194, 1, FACTS),
    (195, 1, FACTS),
    // StageEnv, RunInRelease, DrainHost, LabelHost.
    (209, 1, FACTS),
    (208, 1, FACTS),
    (202, 1, 4),
    (207, 1, 4),
    // Webhooks: their commands and their row.
    (203, 1, WEBHOOKS),
    (204, 1, WEBHOOKS),
    (205, 1, WEBHOOKS),
    (206, 1, WEBHOOKS),
    (68, 1, WEBHOOKS),
    // The cluster's own backups: their commands and their row.
    (210, 1, 4),
    (211, 1, 4),
    (212, 1, 4),
    (69, 1, 4),
    // Log drains: their commands and their row.
    (213, 1, 4),
    (214, 1, 4),
    (215, 1, 4),
    (70, 1, 4),
    // Rules for the number of servos: their commands and their row.
    (216, 1, 4),
    (217, 1, 4),
    (218, 1, 4),
    (71, 1, 4),
    // Pools of rented machines: their commands and their row.
    (219, 1, 4),
    (220, 1, 4),
    (221, 1, 4),
    (72, 1, 4),
    // RemoveVolume and the row of volumes.
    (222, 1, 4),
    (73, 1, 4),
    // Copies of volumes, and links: their commands and rows.
    (223, 1, 4),
    (224, 1, 4),
    (225, 1, 4),
    (226, 1, 4),
    (227, 1, 4),
    (228, 1, 4),
    (74, 1, 4),
    (75, 1, 4),
    // NameRelease, RollbackFiles, RestartServo, RejectSideRelease.
    (201, 1, 4),
    (198, 1, 4),
    (199, 1, 4),
    (200, 1, 4),
    // CancelDeployment, RunJob and its row.
    (197, 1, 4),
    (196, 1, 4),
    (67, 1, 4),
    // What a failed deployment restores.
    (76, 1, UNDO),
    // NoteClone.
    (230, 1, CLONES),
    // The first id of an app.
    (250, 1, FIRST_IDS),
    // Only in test builds: NextLevelProbe, and the App that has a note.
    #[cfg(feature = "next-level")]
    (290, 1, 6),
    #[cfg(feature = "next-level")]
    (1, 3, 6),
];

/// The lowest level at which `version` of `kind` may be written.
pub fn needed(kind: u16, version: u16) -> u32 {
    NEEDS.iter().find(|needs| (needs.0, needs.1) == (kind, version)).map_or(FIRST, |needs| needs.2)
}

/// The newest version of `kind` that may be written at `level`, up to `newest`.
pub fn version_at(kind: u16, newest: u16, level: u32) -> u16 {
    (1..=newest).rev().find(|version| needed(kind, *version) <= level).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use pontoon_model::wire::Wire;
    use pontoon_model::{
        AccessRow, AcmeRow, ApiToken, App, AutoscaleRow, BackupsRow, Build, Certificate, Challenge, ChosenTiming,
        CopiesRow, DomainRow, EdgeKeys, EdgeStamp, Host, JobsRow, LinksRow, LogDrainsRow, Machine, OpenPortsRow,
        OrderRow, PeerRow, PoolRow, PortRow, Release, SealingKey, SideReleasesRow, SourcesRow, TrafficRow, UndoRow,
        VolumesRow, WebhooksRow,
    };

    use super::*;
    use crate::{Command, FirstIdRow};

    #[test]
    fn each_level_has_something_that_needs_it_and_nothing_needs_more_than_the_newest() {
        for level in FIRST + 1..=NEWEST {
            assert!(NEEDS.iter().any(|needs| needs.2 == level), "level {level} brings nothing");
        }
        for (kind, version, level) in NEEDS {
            let command = Command::KINDS.iter().any(|known| (known.0, known.1) == (*kind, *version));
            let rows = [
                (App::KIND, App::VERSION),
                (Build::KIND, Build::VERSION),
                (Host::KIND, Host::VERSION),
                (FirstIdRow::KIND, FirstIdRow::VERSION),
                (JobsRow::KIND, JobsRow::VERSION),
                (WebhooksRow::KIND, WebhooksRow::VERSION),
                (AutoscaleRow::KIND, AutoscaleRow::VERSION),
                (PoolRow::KIND, PoolRow::VERSION),
                (VolumesRow::KIND, VolumesRow::VERSION),
                (CopiesRow::KIND, CopiesRow::VERSION),
                (LinksRow::KIND, LinksRow::VERSION),
                (UndoRow::KIND, UndoRow::VERSION),
                (BackupsRow::KIND, BackupsRow::VERSION),
                (LogDrainsRow::KIND, LogDrainsRow::VERSION),
                (Release::KIND, Release::VERSION),
                (ApiToken::KIND, ApiToken::VERSION),
                (ChosenTiming::KIND, ChosenTiming::VERSION),
                (DomainRow::KIND, DomainRow::VERSION),
                (TrafficRow::KIND, TrafficRow::VERSION),
                (AccessRow::KIND, AccessRow::VERSION),
                (Certificate::KIND, Certificate::VERSION),
                (EdgeKeys::KIND, EdgeKeys::VERSION),
                (EdgeStamp::KIND, EdgeStamp::VERSION),
                (AcmeRow::KIND, AcmeRow::VERSION),
                (Challenge::KIND, Challenge::VERSION),
                (OrderRow::KIND, OrderRow::VERSION),
                (PeerRow::KIND, PeerRow::VERSION),
                (SourcesRow::KIND, SourcesRow::VERSION),
                (OpenPortsRow::KIND, OpenPortsRow::VERSION),
                (PortRow::KIND, PortRow::VERSION),
                (SideReleasesRow::KIND, SideReleasesRow::VERSION),
                (SealingKey::KIND, SealingKey::VERSION),
                (Machine::KIND, Machine::VERSION),
            ];
            let row = rows.iter().any(|row| row.0 == *kind && *version <= row.1);
            assert!(command || row, "{kind} v{version} does not exist");
            assert!((FIRST + 1..=NEWEST).contains(level), "{kind} v{version} needs level {level}");
        }
    }

    #[test]
    fn a_row_is_written_in_the_newest_version_that_its_level_allows() {
        assert_eq!(version_at(App::KIND, App::VERSION, 1), 1);
        assert_eq!(version_at(App::KIND, App::VERSION, 2), 2);
        assert_eq!(version_at(App::KIND, App::VERSION, NEWEST), App::VERSION);
        assert_eq!(version_at(2, 1, 1), 1);
    }
}
