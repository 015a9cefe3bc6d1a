//! The planner's decisions. Most name the version of the row they were based on, and `apply` drops them if it has changed since.

use pontoon_model::{
    AppName, Architecture, BalancerName, BuildId, DeploymentId, HostName, HostState, MemberId, ProcessName,
    ProjectName, ReleaseNumber, ServoId, Size, WalPosition,
};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// A host is up, suspect or lost.
    SetHostState { host: HostName, version: u64, state: HostState },
    /// Creates a servo. `apply` checks again that the deployment is current and the host is up and has the memory.
    PlaceServo { app: AppName, process: ProcessName, deployment: DeploymentId, host: HostName, size: Size },
    /// Removes a servo from the routes.
    DrainServo { servo: ServoId, version: u64 },
    /// Stops a drained servo.
    StopServo { servo: ServoId, version: u64 },
    /// Deletes a stopping servo whose host is lost: no agent will report its end.
    ForgetServo { servo: ServoId, version: u64 },
    /// Starts a build on a host.
    PlaceBuild { build: BuildId, version: u64, host: HostName },
    /// Puts a build back into the queue because its host is lost.
    QueueBuild { build: BuildId, version: u64 },
    /// Ends a build that found no host or was overtaken by a newer one.
    FailBuild { build: BuildId, version: u64, reason: String },
    /// Replaces the old servos one by one, because there is no room for both sets.
    MixDeployment { deployment: DeploymentId, version: u64 },
    /// Sends traffic to the new release. `apply` checks again that all its servos are ready.
    SwitchDeployment { deployment: DeploymentId, version: u64 },
    /// Ends a deployment after every balancer has acknowledged the switch.
    FinishDeployment { deployment: DeploymentId, version: u64 },
    /// Ends a deployment that failed. The old release stays live.
    FailDeployment {
        deployment: DeploymentId,
        version: u64,
        reason: String,
        /// The last output of a servo that failed.
        last_lines: Vec<String>,
    },
    /// Deletes an old release that no rollback goes to by default.
    ForgetRelease { app: AppName, number: ReleaseNumber },
    /// Deletes the record of an old build.
    ForgetBuild { build: BuildId },
    /// Deletes the record of an old deployment.
    ForgetDeployment { deployment: DeploymentId },
    /// Deletes a balancer that was revoked or has been silent for a day.
    ForgetBalancer { name: BalancerName, version: u64 },
    // The ops below are written from feature level 4 on.
    /// Runs the release command of a deployment in a one-off servo.
    RunReleaseCommand { deployment: DeploymentId, version: u64, host: HostName, size: Size },
    /// Starts the servos of a deployment after its release command succeeded.
    StartDeployment { deployment: DeploymentId, version: u64 },
    /// Ends the watch period of a new release that stayed up.
    EndWatch { deployment: DeploymentId, version: u64 },
    /// Makes the previous release live again, because the servos of the new one ended.
    BringBack {
        deployment: DeploymentId,
        version: u64,
        reason: String,
        /// The last output of a servo that ended.
        last_lines: Vec<String>,
    },
    /// Marks a servo as one that its host could not start, because the host is up but did not start it in time.
    GiveUpServo { servo: ServoId, version: u64, reason: String },
    /// Builds a release again, for hosts of another architecture.
    Rebuild { app: AppName, release: ReleaseNumber, architecture: Architecture },
    /// Runs the postdeploy command of a deployment in a one-off servo.
    RunPostdeploy { deployment: DeploymentId, version: u64, host: HostName, size: Size },
    /// Creates a servo of a deployment that starts when `old`, a live one on the same host, has ended. `apply` checks again that the
    /// host has the memory then.
    ReplaceServo { deployment: DeploymentId, version: u64, old: ServoId },
    // The ops below are only written for replicated services and projects, which need feature level 5.
    /// Changes the members or the primary of a replicated service. Every report changes the row's version, so the decision is
    /// only applied to the reports that it was made from.
    Replicate { app: AppName, version: u64, change: ReplicationChange },
    /// Moves the group of a project, or advances its deploy.
    ChangeProject { project: ProjectName, change: ProjectChange },
    // The ops below are written from feature level 8 on.
    /// Records that a deployment goes on without a comparison.
    SkipComparison { deployment: DeploymentId, version: u64 },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProjectChange {
    Place {
        host: HostName,
    },
    /// Begins the deployment of a service that is built.
    Start {
        deploy: u64,
        service: String,
    },
    End {
        deploy: u64,
        service: String,
        failure: Option<String>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicationChange {
    /// Makes the single server the first member.
    Begin,
    Add {
        host: HostName,
    },
    /// Gives a member a new servo.
    Place {
        member: MemberId,
        deployment: DeploymentId,
    },
    /// Makes a member a voter.
    Admit {
        member: MemberId,
    },
    /// Has a voter leave.
    Retire {
        member: MemberId,
    },
    Remove {
        member: MemberId,
    },
    NoteAway {
        member: MemberId,
        away: bool,
    },
    /// Has the single server wait for a standby at each commit.
    Secure,
    /// Records that all its commits are in a standby, too.
    Protect,
    HandOver {
        why: String,
    },
    /// Begins an epoch without a primary.
    Depose {
        why: String,
    },
    Elect {
        member: MemberId,
        fork: WalPosition,
        timeline: u32,
    },
    /// Lets the primary commit alone.
    Suspend,
    /// Has it wait for a standby again.
    Resume,
}
