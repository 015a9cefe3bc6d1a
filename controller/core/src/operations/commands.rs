//! Commands for operations.

use pontoon_model::operations::drill::Measured;
use pontoon_model::operations::{Plan, Stop};
use pontoon_model::{OperationId, wire};
use serde::{Deserialize, Serialize};

use crate::apps::commands::{ChangeEnv, CreateApp, Restart, RunOneOff, SetScale, StageEnv};
use crate::apps::commands::{Rollback, RollbackFiles};
use crate::builds::commands::{BuildSource, DeployImage};
use crate::data::commands::{ChangeLinks, PlaceVolumes, SetReplicated, StartVolumeTask};
use crate::projects::commands::{AddToProject, CreateProject, DeployProject};
use crate::trash::commands::Undelete;

/// Stores an operation. If one of its commands is rejected, nothing has changed.
#[wire(kind = 273, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartOperation {
    pub plan: Plan,
    /// They begin the first step. Without them the leader does that.
    pub commands: Option<Vec<StepCommand>>,
}

/// Refused unless `step` is the current one, so a former leader cannot take a step again.
#[wire(kind = 274, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvanceOperation {
    pub operation: OperationId,
    pub step: usize,
    pub advance: Advance,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Advance {
    /// Applies the commands of the step, as a whole.
    Begin(Vec<StepCommand>),
    /// Goes on to the next step, or ends the operation.
    Complete,
    /// Ends the operation, and undoes what can be undone.
    Stop(Stop),
    /// Begins to undo a step that has failed, where that takes time. The operation stops afterwards.
    Revert(Vec<StepCommand>),
    /// Ends the operation as a success, and says why the remaining steps are not needed.
    Finish(String),
}

/// Like [`Advance::Stop`], at whichever step the operation is.
#[wire(kind = 275, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelOperation {
    pub operation: OperationId,
}

/// Stores what a running drill has measured so far.
#[wire(kind = 279, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteDrill {
    pub operation: OperationId,
    pub measured: Measured,
}

macro_rules! step_commands {
    ($($name:ident,)*) => {
        /// A command that can begin a step.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub enum StepCommand {
            $($name($name),)*
        }

        impl StepCommand {
            /// The same as a `Command`.
            pub fn into_command<C: $(From<$name> +)*>(self) -> C {
                match self { $(Self::$name(command) => command.into(),)* }
            }
        }

        $(impl From<$name> for StepCommand {
            fn from(command: $name) -> Self { Self::$name(command) }
        })*
    };
}

step_commands! {
    AddToProject,
    BuildSource,
    ChangeEnv,
    ChangeLinks,
    CreateApp,
    CreateProject,
    DeployImage,
    DeployProject,
    PlaceVolumes,
    Rollback,
    RollbackFiles,
    RunOneOff,
    SetReplicated,
    SetScale,
    StageEnv,
    StartVolumeTask,
    Undelete,
    // From feature level 8 on.
    Restart,
}
