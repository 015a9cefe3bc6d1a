//! Commands: the changes that may enter the Raft log. Each declares its kind and feature level (`pontoon_model::wire`).

mod cluster;

use pontoon_model::wire::{self, Envelope, Wire, WireError};

pub use crate::access::commands::*;
pub use crate::accounts::commands::*;
pub use crate::apps::commands::*;
pub use crate::builds::commands::*;
pub use crate::data::commands::*;
pub use crate::git_sync::commands::*;
pub use crate::machines::commands::*;
pub use crate::migration::commands::*;
pub use crate::observability::commands::*;
pub use crate::operations::commands::*;
pub use crate::projects::commands::*;
pub use crate::scaling::commands::*;
pub use crate::traffic::commands::*;
pub use crate::trash::commands::*;
pub use cluster::*;

use crate::level;

macro_rules! commands {
    ($($(#[$cfg:meta])? $name:ident,)*) => {
        /// A change that may enter the Raft log.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Command {
            $($(#[$cfg])? #[doc = concat!("See [`", stringify!($name), "`].")] $name($name),)*
        }

        impl Command {
            /// The name of every command; golden tests iterate over it.
            pub const NAMES: &[&str] = &[$($(#[$cfg])? stringify!($name),)*];

            pub fn name(&self) -> &'static str {
                match self { $($(#[$cfg])? Self::$name(_) => stringify!($name),)* }
            }

            /// The lowest feature level at which it may be proposed: that of its type, or of the newest field that is set.
            pub fn level(&self) -> u32 {
                match self { $($(#[$cfg])? Self::$name(command) => wire::level_of(command),)* }
            }

            pub fn encode(&self) -> Result<Vec<u8>, WireError> {
                self.encode_after(Vec::new())
            }

            /// Appends the command's envelope to `bytes`.
            pub fn encode_after(&self, bytes: Vec<u8>) -> Result<Vec<u8>, WireError> {
                match self { $($(#[$cfg])? Self::$name(command) => wire::encode_after(bytes, command),)* }
            }

            /// As [`wire::encode_at`].
            pub fn encode_at(&self, level: u32) -> Result<Vec<u8>, WireError> {
                match self { $($(#[$cfg])? Self::$name(command) => wire::encode_at(command, level),)* }
            }

            /// Reads one command from the front of `bytes`; returns it and the remaining bytes.
            pub fn read(bytes: &[u8]) -> Result<(Self, &[u8]), WireError> {
                let (envelope, rest) = Envelope::read(bytes)?;
                let command = match envelope.kind {
                    $($(#[$cfg])? $name::KIND => Self::$name(wire::decode_envelope(&envelope)?),)*
                    kind => return Err(WireError::TooNew { kind, version: envelope.version }),
                };
                match command {
                    // A member that went on would reject the command, and its state would diverge from those that accept it.
                    Self::RaiseFeatureLevel(RaiseFeatureLevel { to: level }) if level > level::NEWEST => {
                        Err(WireError::LevelTooNew { level })
                    }
                    command => Ok((command, rest)),
                }
            }
        }

        $($(#[$cfg])? impl From<$name> for Command {
            fn from(command: $name) -> Self { Self::$name(command) }
        })*
    };
}

commands! {
    CreateApp,
    DestroyApp,
    SetScale,
    ChangeEnv,
    StartBuild,
    Rollback,
    Restart,
    RunOneOff,
    EndOneOff,
    RegisterHost,
    ReportServos,
    ReportBuild,
    RegisterBalancer,
    RegisterController,
    ChangeSettings,
    ChangeLabels,
    RaiseFeatureLevel,
    Reseal,
    FoundTrust,
    CreateJoinToken,
    RevokeJoinToken,
    AdmitMachine,
    NoteCertificate,
    RevokeMachine,
    RotateAuthority,
    RetireAuthority,
    AdoptSealingKey,
    RetireSealingKey,
    ApplyPlan,
    RemoveController,
    CreateApiToken,
    AdoptApiToken,
    RevokeApiToken,
    NoteTokenUse,
    SetTiming,
    AddDomain,
    RemoveDomain,
    MoveDomain,
    AwaitDomain,
    SetTraffic,
    PutCertificate,
    RemoveCertificate,
    RotateEdgeKeys,
    SetAcme,
    NoteAcmeAccount,
    NoteOrder,
    SetChallenge,
    AddPort,
    RemovePort,
    SetSideRelease,
    EndSideRelease,
    StartSideBuild,
    RegisterPeer,
    BuildSource,
    SetAccess,
    SetSources,
    SetOpenPorts,
    DescribeHost,
    EndBuild,
    CancelBuild,
    RunJob,
    CancelDeployment,
    NameRelease,
    RollbackFiles,
    RestartServo,
    RejectSideRelease,
    StageEnv,
    PutWebhook,
    RemoveWebhook,
    NoteDelivery,
    Announce,
    RunInRelease,
    DrainHost,
    LabelHost,
    SetBackups,
    AskBackup,
    NoteBackup,
    PutLogDrain,
    RemoveLogDrain,
    NoteLogDrain,
    SetAutoscale,
    ReportMetric,
    ScaleByRules,
    PutPool,
    RemovePool,
    ChangePool,
    RemoveVolume,
    PlaceVolumes,
    StartVolumeTask,
    AdvanceVolumeTask,
    PruneVolumes,
    ForgetLeftover,
    AdvanceWalArchive,
    ChangeLinks,
    SetReplicated,
    ForcePrimary,
    AdvanceReplica,
    BeginImport,
    NoteLatestBackup,
    NoteDamaged,
    ReportMembers,
    NoteClone,
    DeployProject,
    CancelProjectDeploy,
    ChangeProject,
    DestroyProject,
    SetTemplateSource,
    NoteDnsFailover,
    PromoteRelease,
    ChangeGit,
    NoteGit,
    ActAs,
    ChangeUser,
    SignIn,
    ChangeSignIn,
    CreateProject,
    SetQuota,
    AddToProject,
    SetJob,
    IfUnchanged,
    TakeOverBackups,
    AskTargetCheck,
    NoteTargetCheck,
    StartOperation,
    AdvanceOperation,
    CancelOperation,
    SetProjectNetwork,
    NoteDiskUse,
    NoteUpload,
    NoteDrill,
    ConfirmRecoveryKit,
    NoteFence,
    RaiseSerial,
    NoteNewerPlace,
    NoteCopy,
    NoteOlderFolders,
    KeepOlderVolumes,
    NoteLosses,
    NoteStoredState,
    NoteKeptBackups,
    NoteWrittenFiles,
    NoteHttpsPort,
    SuggestRenewal,
    ProtectApp,
    DismissFinding,
    Undelete,
    Purge,
    RenewBaseImage,
    SetMaintenance,
    ServeZone,
    NoteZone,
    SetVolumeReplica,
    SetCloudflare,
    DeployImage,
    SetImageUpdates,
    StoreSettings,
    NoteCollations,
    SetSecondCopies,
    NoteSites,
    Protect,
    #[cfg(feature = "next-level")]
    NextLevelProbe,
}
