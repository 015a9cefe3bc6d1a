//! Problems, each with the buttons of its actions, and the way to the page that has more.

use pontoon_api::problems::{Problem, ProblemKind};

use crate::pages::prelude::*;

pub(crate) fn draw<'a>(problems: impl IntoIterator<Item = &'a Problem>) -> Markup {
    let problems = Vec::from_iter(problems);
    let row = |problem: &&Problem| {
        // Nothing else helps an app whose volumes are lost.
        let cause = problems.iter().find(|other| other.kind == ProblemKind::VolumeHostLost && other.app == problem.app);
        html! {
            li {
                (problem.severity.badge())
                div {
                    p { (message(&problem.message)) }
                    p.hint {
                        @if let Some(step) = &problem.next_step { (advice(step, &problem.actions)) " · " }
                        "began " (time(problem.since))
                    }
                }
                div.actions { (actions::buttons(&problem.actions)) (page_for(cause.unwrap_or(problem))) }
            }
        }
    };
    card("Problems").show(List::new("problems", problems.iter().copied(), ToString::to_string).items("rows", row))
}

fn page_for(problem: &Problem) -> Markup {
    use ProblemKind::*;
    let of_app = |tab: Tab, text| html! { @if let Some(app) = &problem.app { (ui::offer(Endpoint::ListApps, tab.of(app), text)) } };
    match problem.kind {
        NoHosts | EvenVoters | MembersShareSite => {
            ui::offer(Endpoint::CreateJoinToken, "/hosts#add-a-machine", "Add a machine")
        }
        NoLeader
        | MigrationPending
        | NewerVersion
        | ControllerDown
        | ControllerDiskLow
        | ControllerLagging
        | ControllerClockBehind
        | ControllerTiming
        | ControllerDiverged
        | ControllerNotVoting => ui::offer(Endpoint::ListControllers, "/hosts#controllers", "Open the controllers"),
        SiteRelaysQuorum | ServosUnreachable => ui::offer(Endpoint::ShowNetwork, "/network", "Check the network"),
        HostSuspect | HostLost | HostDockerDown | HostFirewallFlushed | HostDiskLow | HostPortsOpen | HostCloned
        | HostNeedsReboot => ui::offer(Endpoint::ListHosts, format!("/hosts/{}", problem.subject), "Open the host"),
        DelegationBroken | NameHasOneSite => ui::offer(Endpoint::ShowBaseDomain, "/https/dns", "Check the DNS"),
        BalancerDisconnected | DnsFailoverFailing => {
            ui::offer(Endpoint::ListBalancers, "/hosts#balancers", "Open the balancers")
        }
        AppServosMissing | ProcessServosMissing | AppServerErrors | BaseImageStale | RenewalBlocked => {
            of_app(Tab::Logs, "Read the logs")
        }
        AppSlow | AppWaiting | ProcessOutOfMemory | MemberOutOfMemory => of_app(Tab::Scaling, "Check the scale"),
        ImageUpdateFailed => of_app(Tab::Deploy, "Check the image"),
        JobFailed | JobMissed => of_app(Tab::Jobs, "Open the jobs"),
        GitSyncFailing | GitDeployFailed => of_app(Tab::Deploy, "Check the repository"),
        VolumeHostLost | VolumeWentBack => of_app(Tab::Data, "Recover"),
        VolumeFull | VolumeBlocksDrain | AdoptionFailed | FilesUndecided | ReplicaBehind | ReplicaUnusable
        | WritesLost | OlderVolumeReplaced => of_app(Tab::Data, "Open the volumes"),
        SnapshotFailed | SnapshotDamaged | SnapshotMissing | TestRestoreFailed | DumpFailed | WalArchiveFailing
        | WalArchiveGap | DataNotInTarget => of_app(Tab::Data, "Open the snapshots"),
        ServiceNotReady | FailoverImpossible | StandbyBehind | MembersUnreachable | SettingIgnored
        | VersionEndOfLife | CollationChanged => of_app(Tab::Data, "Open the database"),
        BackupOverdue | NoRemoteSnapshot => ui::offer(Endpoint::SetBackups, "/backups", "Set up backups"),
        BackupTargetUnusable | BackupSecondWriter | BackupMissing | BackupsNotTakenOver | RecoveryKitNotSaved
        | StateNotInTarget | BuildNotInTarget | ClusterReplaced | ClusterWentBack | ClusterIsRehearsal => {
            ui::offer(Endpoint::ShowBackups, "/backups", "Open the backups")
        }
        CertificateExpiring => ui::offer(Endpoint::RetryOrders, "/https", "Renew it"),
        CertificateMissing => ui::offer(Endpoint::RetryOrders, "/https", "Open HTTPS"),
        LogDrainFailing => ui::offer(Endpoint::ListLogDrains, "/log-drains", "Check the drain"),
        WebhookFailing => ui::offer(Endpoint::ListWebhooks, "/alerts", "Check the alert"),
        PoolProviderFailing | PoolCannotProvision => ui::offer(Endpoint::ListPools, "/pools", "Open the pool"),
        ProjectNetworkOpen | ProjectDiskFull => {
            ui::offer(Endpoint::ListProjects, format!("/projects/{}", problem.subject), "Open the project")
        }
        ProjectsOverlap => ui::offer(Endpoint::ListProjects, "/projects", "Open the projects"),
        AuthorGone | TwoWriters | OldPassword | SevereFinding | NotProtected | Unknown => {
            of_app(Tab::Overview, "Open the app")
        }
    }
}
