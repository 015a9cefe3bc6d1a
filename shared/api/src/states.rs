//! States and roles in responses. In JSON each is one word.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Enums that keep a word that they do not know, so that a client can read and show the response of a later controller.
macro_rules! open_enums {
    ($($(#[doc = $doc:literal])* $name:ident { $($(#[doc = $meaning:literal])* $variant:ident = $word:literal,)* })*) => {$(
        $(#[doc = $doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, JsonSchema)]
        pub enum $name {
            $($(#[doc = $meaning])* #[schemars(rename = $word)] $variant,)*
            /// A word of a later version.
            #[schemars(skip)]
            Unknown(String),
        }

        impl $name {
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => $word,)*
                    Self::Unknown(word) => word,
                }
            }
        }

        impl From<&str> for $name {
            fn from(word: &str) -> Self {
                match word {
                    $($word => Self::$variant,)*
                    _ => Self::Unknown(word.to_owned()),
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer).map(|word| word.as_str().into())
            }
        }
    )*};
}

open_enums! {
    /// Where a variable of a compose file that has no value gets one from.
    ValueSource {
        /// It is random, and is stored with the project.
        Generated = "generated",
        /// An address of the project.
        Address = "address",
        /// The URL of one of its databases.
        Connection = "connection",
        /// The example of its env file.
        Example = "example",
        /// Nowhere: it is a secret from elsewhere that the file can do without.
        Empty = "empty",
        /// Somebody must give it, or say that it is empty.
        Missing = "missing",
        /// Somebody must give it.
        Required = "required",
    }
    /// What was observed of an app.
    FindingCode {
        WrongAddress = "wrong_address",
        FileExposed = "file_exposed",
        MissingVariable = "missing_variable",
        MissingModule = "missing_module",
        PermissionDenied = "permission_denied",
        LocalDatabase = "local_database",
        MissingTable = "missing_table",
        DatabaseUnused = "database_unused",
        DatabaseEmpty = "database_empty",
        PageFails = "page_fails",
        HttpsUnnoticed = "https_unnoticed",
        LocalUrl = "local_url",
        AssetsFail = "assets_fail",
        NoVolume = "no_volume",
        OtherVersions = "other_versions",
        LowMemory = "low_memory",
    }
    /// What became of a commit of a connected repository.
    CommitState {
        /// It is from an outsider.
        NeedsApproval = "needs_approval",
        /// There are as many previews as allowed.
        Waiting = "waiting",
        Deploying = "deploying",
        Deployed = "deployed",
        /// It does not change the app's folder.
        Unchanged = "unchanged",
        Failed = "failed",
        /// Its preview was removed.
        Removed = "removed",
        /// Its message asks for that.
        Skipped = "skipped",
        /// Its checks have not all passed.
        AwaitsCi = "awaits_ci",
    }

    /// How one machine reaches another. All but `plain` are encrypted from end to end.
    NetworkWay {
        Direct = "direct",
        /// From a balancer straight to the servos of a host, without TLS.
        Plain = "plain",
        /// Directly, over connections that the other machine opens.
        Reverse = "reverse",
        Relayed = "relayed",
        Unreachable = "unreachable",
    }
    BuildState {
        Queued = "queued",
        Running = "running",
        Succeeded = "succeeded",
        Failed = "failed",
    }

    GapKind {
        Quorum = "quorum",
        Balancer = "balancer",
        Domain = "domain",
        Servos = "servos",
        Data = "data",
    }

    /// Whether visitors who come by name are served again without a person, whichever site fails.
    Survival {
        Survives = "survives",
        /// It would, but nobody knows where one of its names leads.
        Uncertain = "uncertain",
        Fails = "fails",
    }

    OperationKind {
        CreateService = "create_service",
        ForkService = "fork_service",
        ImportService = "import_service",
        UpdateService = "update_service",
        UpgradeService = "upgrade_service",
        RotatePassword = "rotate_password",
        CloneProject = "clone_project",
        DeployProject = "deploy_project",
        /// A snapshot, move, restore, import or failover of volumes.
        VolumeTask = "volume_task",
        Drill = "drill",
        Rescue = "rescue",
        Undelete = "undelete",
        RollBackWithData = "roll_back_with_data",
        UpdateImage = "update_image",
    }

    /// How an app's image compares with its tag in the registry.
    ImageState {
        Current = "current",
        /// The tag points to another image.
        Outdated = "outdated",
        /// The same, but that image has failed or was rolled back. It is not tried again automatically.
        Rejected = "rejected",
        /// No host runs the app, or its registry has not answered.
        Unchecked = "unchecked",
    }

    /// Of an operation, or of one of its steps.
    OperationState {
        /// A step whose turn has not come.
        Pending = "pending",
        Running = "running",
        Done = "done",
        Failed = "failed",
        Cancelled = "cancelled",
    }

    ProjectDeployState {
        Running = "running",
        Done = "done",
        /// Also if it was cancelled while a service was starting.
        Failed = "failed",
        Cancelled = "cancelled",
    }

    StepState {
        Building = "building",
        /// It is built, and waits for the other builds or for the services that it depends on.
        Waiting = "waiting",
        Starting = "starting",
        Done = "done",
        Unchanged = "unchanged",
        Failed = "failed",
        /// It stays as it was, because another step has failed or the deploy was cancelled.
        Skipped = "skipped",
    }

    DeploymentState {
        /// Its release command is running.
        Releasing = "releasing",
        /// New servos are starting beside the old ones.
        Starting = "starting",
        /// Old servos are being replaced a few at a time.
        Replacing = "replacing",
        /// Its postdeploy command is running.
        Checking = "checking",
        /// Balancers are applying the new routes.
        Switching = "switching",
        Done = "done",
        Failed = "failed",
    }

    ReleaseState {
        Live = "live",
        Deploying = "deploying",
        /// It runs as a preview or canary.
        Beside = "beside",
        /// It was live.
        Replaced = "replaced",
        Failed = "failed",
        NeverLive = "never-live",
    }

    SideReleaseState {
        Building = "building",
        Starting = "starting",
        Serving = "serving",
        Promoting = "promoting",
    }

    ServoState {
        /// Its agent has not reported it yet.
        Placed = "placed",
        Starting = "starting",
        /// It starts once the servo that it replaces has exited.
        Prepared = "prepared",
        Ready = "ready",
        /// It takes requests, but its health check has failed for a minute.
        Unhealthy = "unhealthy",
        /// Its process has exited, and may be restarted.
        Exited = "exited",
        /// Its host is lost.
        Lost = "lost",
        /// It gets no new requests.
        Draining = "draining",
        Stopping = "stopping",
        /// Its agent has removed it.
        Gone = "gone",
    }

    /// The state of a service: that of its servo, or why it has none.
    ServiceState {
        /// Its first release is being built or deployed.
        Creating = "creating",
        /// Its first build or deployment has failed.
        Failed = "failed",
        /// It is scaled to zero.
        Stopped = "stopped",
        /// Its servo has not been placed yet.
        Waiting = "waiting",
        Placed = "placed",
        Starting = "starting",
        Prepared = "prepared",
        Ready = "ready",
        Unhealthy = "unhealthy",
        Exited = "exited",
        Lost = "lost",
        Draining = "draining",
        Stopping = "stopping",
        Gone = "gone",
    }

    /// The part that a member has in a replicated service.
    MemberRole {
        Primary = "primary",
        Standby = "standby",
        /// Commits do not count on it yet.
        Joining = "joining",
        Leaving = "leaving",
    }

    /// The state of a member of a replicated service.
    MemberState {
        /// A primary that takes clients.
        Serving = "serving",
        /// A primary that takes no clients, because no standby has caught up with it.
        Isolated = "isolated",
        /// A standby that keeps up with the primary.
        Streaming = "streaming",
        /// A standby that is catching up.
        Behind = "behind",
        /// A standby without a connection to the primary.
        Connecting = "connecting",
        /// It has reported its position for an election.
        Detached = "detached",
        Starting = "starting",
        Copying = "copying",
        Rewinding = "rewinding",
        /// It has no servo, for example because its host is drained.
        Stopped = "stopped",
        Down = "down",
        /// Its data cannot be used, so it will be replaced.
        Broken = "broken",
        /// Its host is silent.
        Lost = "lost",
    }

    /// The largest failure that a replicated service would survive now.
    Survives {
        Site = "site",
        Host = "host",
        Nothing = "nothing",
    }

    /// The state of one run of a cron job.
    RunState {
        Running = "running",
        Succeeded = "succeeded",
        Failed = "failed",
        /// The previous run had not finished.
        Skipped = "skipped",
        /// Its host was lost.
        Lost = "lost",
    }

    HostState {
        Up = "up",
        /// It has been silent for 3 s.
        Suspect = "suspect",
        /// It has been silent for 8 s.
        Lost = "lost",
        /// Its servos are moving to other hosts.
        Draining = "draining",
        Drained = "drained",
        /// It gets no new servos, because its disk is nearly full.
        LowDisk = "low-disk",
        /// It gets no new servos, because its Docker engine does not respond.
        DockerSilent = "docker-silent",
        /// It gets no new servos, because Docker's firewall rules are gone.
        FirewallFlushed = "firewall-flushed",
        /// It was revoked, and still has servos.
        Revoked = "revoked",
    }

    /// How a host runs servos.
    HostRuntime {
        Docker = "docker",
        Process = "process",
    }

    /// The role of a controller in Raft.
    ControllerRole {
        Leader = "leader",
        Voter = "voter",
        Learner = "learner",
        /// It is no longer a member, and will disappear from the list.
        Removed = "removed",
    }

    /// What a machine does.
    Role {
        Controller = "controller",
        Agent = "agent",
        Balancer = "balancer",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::error::{ErrorBody, ErrorCode};
    use crate::problems::Severity;
    use crate::traffic::edge::CertificateState;

    #[test]
    fn json_and_schema_have_the_same_words() {
        assert_eq!(json!(HostState::LowDisk), "low-disk");
        assert_eq!(serde_json::from_value::<HostState>(json!("low-disk")).unwrap(), HostState::LowDisk);
        assert_eq!(crate::schema::inline_schema::<HostRuntime>()["enum"], json!(["docker", "process"]));
    }

    #[test]
    fn a_word_of_a_later_version_is_read_and_shown_as_it_is() {
        let state: ServoState = serde_json::from_value(json!("frozen")).unwrap();
        assert_eq!(state, ServoState::Unknown("frozen".into()));
        assert_eq!((state.to_string(), json!(state)), ("frozen".to_owned(), json!("frozen")));
    }

    #[test]
    fn codes_of_a_later_version_do_not_hide_the_rest_of_a_response() {
        let body: ErrorBody = serde_json::from_value(json!({"error": {"code": "later", "message": "why"}})).unwrap();
        assert_eq!((body.error.code, body.error.message.as_str()), (ErrorCode::Unknown, "why"));
        assert_eq!(serde_json::from_value::<Severity>(json!("later")).unwrap(), Severity::Unknown);
        assert_eq!(serde_json::from_value::<CertificateState>(json!("later")).unwrap(), CertificateState::Unknown);
    }
}
