//! The commands of versions before 1.0 that now store formats of a later feature level. During an upgrade they raise
//! the level, instead of waiting for it (decision 0006).
//!
//! The list is closed: from level 6 on, a command keeps working at the level of the version that offered it.

use std::ops::Range;

/// On the response to a request that has raised the feature level: the new level.
pub const RAISED_HEADER: &str = "pontoon-level-raised";

/// A command that raises the feature level before the upgrade is finalized.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EarlyRaise {
    DeployWithRuntime,
    DeployCompose,
    PromoteStandby,
    CreateService,
    /// Also with the other options that 0.3 added.
    ForkService,
    UpdateService,
    ImportService,
    RotatePassword,
    CloneProject,
    ReplicatedTemplate,
    ForkForPreview,
    InviteAgain,
}

impl EarlyRaise {
    pub const ALL: [Self; 12] = [
        Self::DeployWithRuntime,
        Self::DeployCompose,
        Self::PromoteStandby,
        Self::CreateService,
        Self::ForkService,
        Self::UpdateService,
        Self::ImportService,
        Self::RotatePassword,
        Self::CloneProject,
        Self::ReplicatedTemplate,
        Self::ForkForPreview,
        Self::InviteAgain,
    ];

    /// From the level of the first version that offered it to the level that it needs now, and its name.
    fn row(self) -> (Range<u32>, &'static str) {
        match self {
            Self::DeployWithRuntime => (3..4, "a deploy for which another runtime or build step is detected"),
            Self::DeployCompose => (4..5, "a compose deploy"),
            Self::PromoteStandby => (4..5, "promoting a standby"),
            Self::CreateService => (4..6, "creating a database or a standby"),
            Self::ForkService => (5..6, "creating a database as a copy or with further options"),
            Self::UpdateService => (5..6, "updating a database or its replicas"),
            Self::ImportService => (5..6, "importing a dump"),
            Self::RotatePassword => (5..6, "rotating a database's password"),
            Self::CloneProject => (5..6, "cloning a project"),
            Self::ReplicatedTemplate => (5..6, "a template with a replicated database"),
            Self::ForkForPreview => (5..6, "a pull request's preview with a database"),
            Self::InviteAgain => (5..6, "a second invitation with fewer roles"),
        }
    }

    /// Below these levels it is a new feature, which waits.
    pub fn applies_at(self, level: u32) -> bool {
        self.row().0.contains(&level)
    }

    pub fn needed_level(self) -> u32 {
        self.row().0.end
    }

    pub fn name(self) -> &'static str {
        self.row().1
    }
}

/// What to know before upgrading a cluster that is at `level`.
pub fn warning(level: u32) -> Option<String> {
    let raising = EarlyRaise::ALL.into_iter().filter(|command| command.applies_at(level));
    let names = Vec::from_iter(raising.map(EarlyRaise::name));
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "once all machines are upgraded, each of these raises the feature level above {level} without waiting for \
         --finalize, and `pontoon upgrade --back` then no longer works: {}",
        names.join(", ")
    ))
}

/// For a response with [`RAISED_HEADER`].
pub fn notice(level: &str) -> String {
    format!("this raised the cluster's feature level to {level}, so `pontoon upgrade --back` no longer works")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_raises_the_level_beyond_that_of_1_0() {
        assert!(EarlyRaise::ALL.iter().all(|command| command.needed_level() <= 6));
        assert_eq!(warning(6), None);
        assert!(warning(4).is_some_and(|text| text.contains("compose") && !text.contains("cloning")));
    }
}
