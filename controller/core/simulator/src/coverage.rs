//! Counts what has really happened. A command that is drawn but always refused tests nothing.

use std::collections::BTreeMap;
use std::fmt;

use pontoon_core::Command;
use pontoon_model::VolumeAction;
use pontoon_model::operations::{Kind, Step};

pub trait Counted {
    const NAMES: &[&str];

    fn name(&self) -> &'static str;
}

/// A variant that is not listed does not compile.
macro_rules! counted {
    ($type:ident: $($variant:ident)*) => {
        impl Counted for $type {
            const NAMES: &[&str] = &[$(concat!(stringify!($type), "::", stringify!($variant))),*];

            fn name(&self) -> &'static str {
                match self { $(Self::$variant { .. } => concat!(stringify!($type), "::", stringify!($variant))),* }
            }
        }
    };
}

counted!(Kind: CreateService ForkService ImportService UpdateService RotatePassword CloneProject DeployProject
    VolumeTask Drill Rescue Undelete RollBackWithData UpdateImage UpgradeService);
counted!(Step: Create Update Replicate BackUp Restore Start Link AddPassword UpdateRoles GivePassword AwaitOldServos
    RevokePassword Import Volumes CopyProject DeployProject LeadOutside Drill RescueData RescueApps Undelete RollBack
    PullImage DeployImage Run AddMembers RestartDependent);
counted!(VolumeAction: Snapshot Destroy Move Restore Failover UseReplica Import Upgrade Adopt Mirror);
counted!(Depth: DataInSecondTarget RestoreAfterRotation RestoreAfterNamesake RestoreOfPrunedFiles RestoreWithNote RollbackAfterRotation
    DataRollbackAfterMigrations RevertedImageUpdate NewLeaderInOperation FailedOperation ExpiredData UndoneRestore
    FailoverInSync FollowedAdvice);

/// Situations that take several steps in the right order.
pub enum Depth {
    DataInSecondTarget,
    RestoreAfterRotation,
    RestoreAfterNamesake,
    RestoreOfPrunedFiles,
    RestoreWithNote,
    RollbackAfterRotation,
    DataRollbackAfterMigrations,
    RevertedImageUpdate,
    NewLeaderInOperation,
    FailedOperation,
    ExpiredData,
    UndoneRestore,
    FailoverInSync,
    FollowedAdvice,
}

#[derive(Clone, Default)]
pub struct Coverage {
    /// Without those that found nothing to act on.
    pub steps: u64,
    pub entries: u64,
    counts: BTreeMap<&'static str, u64>,
}

fn required() -> Vec<&'static str> {
    [Command::NAMES, Kind::NAMES, Step::NAMES, VolumeAction::NAMES, Depth::NAMES].concat()
}

impl Coverage {
    pub fn accepted(&mut self, command: &Command) {
        *self.counts.entry(command.name()).or_default() += 1;
    }

    pub fn reached(&mut self, what: &impl Counted) {
        *self.counts.entry(what.name()).or_default() += 1;
    }

    pub fn add(&mut self, other: &Self) {
        self.steps += other.steps;
        self.entries += other.entries;
        other.counts.iter().for_each(|(name, count)| *self.counts.entry(name).or_default() += count);
    }

    pub fn missing(&self) -> Vec<&'static str> {
        required().into_iter().filter(|name| !self.counts.contains_key(name)).collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut counts = Vec::from_iter(required().into_iter().map(|name| (self.counts.get(name).unwrap_or(&0), name)));
        counts.sort();
        write!(f, "{} steps, {} log entries; the rarest: {:?}", self.steps, self.entries, &counts[..30])
    }
}
