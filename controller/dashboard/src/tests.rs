//! An endpoint that no page uses needs a reason here.

use std::collections::BTreeSet;

use pontoon_api::Endpoint::{self, *};

const UNUSED: [(&[Endpoint], &str); 20] = [
    (&[ProtectApp], "the former spelling of a lock"),
    (&[SetCloudflare, EndCloudflare], "set once for an apex domain; a failure shows as a problem"),
    (
        &[ShowInstallation, UpgradeHost, KeepUpgrade, FinalizeUpgrade],
        "steps of `pontoon upgrade`, which restarts the controllers too",
    ),
    (&[SetSecondCopies, SetProjectSecondCopies], "rarely wanted; the page of an app's data turns off its own"),
    (&[ShowMaintenance, SetMaintenance], "set once for a cluster; what is overdue shows as a problem"),
    (&[StartRescue], "the last step of a command that sets up machines over SSH; the page of operations follows it"),
    (&[BeginPush, Push, Pull, GitEvent], "git and forges call these"),
    (&[ReportMetrics, ShowMetrics, LoadProgram], "apps, Prometheus and new machines call these"),
    (&[ChangeManyLabels, DownloadSource], "for scripts; a person changes one app, and uploads or names a repository"),
    (&[DryRunProject, MoveDomain, AwaitDomain], "steps of applying a project's file, which lies on the client"),
    (&[SetGitSource], "it configures `git push`, which is set up in a terminal"),
    (
        &[ListRoutes, ListMachines, ShowLabels],
        "pages have the same from the apps, the servos and the lists of each role",
    ),
    (&[ConnectToService], "a browser cannot open a local port for a database client"),
    (&[Backup], "it is unencrypted until the CLI encrypts it; scheduled backups have a page"),
    (&[ShowRepositories], "for running restic by hand; a page browses the same snapshots"),
    (&[TailRequests], "a stream for grep; pages have the rates, errors and response times"),
    (&[NextToBalance], "one step of a loop that restarts apps for minutes, which a closed tab would cut short"),
    (
        &[PromoteController, DemoteController, TransferLeader],
        "rare, and they can end the controller that serves the page; the CLI goes on at another",
    ),
    (&[CheckUpgrade, ShowCa, RotateCa, RetireCa], "steps of procedures that need a shell on the machines"),
    (&[ConnectProvider, DisconnectProvider], "done once, and a mistake ends browser sessions, but not the CLI's token"),
];

#[test]
fn each_endpoint_is_used_by_a_page_or_has_a_reason() {
    let files = ignore::Walk::new(concat!(env!("CARGO_MANIFEST_DIR"), "/src")).map(|entry| entry.unwrap().into_path());
    // The review of an action sends these.
    let files = files.chain([concat!(env!("CARGO_MANIFEST_DIR"), "/../../shared/api/src/actions/requests.rs").into()]);
    let code: String = files.filter(|path| path.is_file()).map(|path| std::fs::read_to_string(path).unwrap()).collect();
    let called =
        BTreeSet::from_iter(code.split("call::").filter_map(|rest| Some(rest.split_once('(')?.0.replace('_', ""))));
    for endpoint in Endpoint::ALL {
        let reason = UNUSED.iter().find(|(all, _)| all.contains(endpoint)).map(|(_, reason)| reason);
        assert_ne!(called.contains(&endpoint.name().to_lowercase()), reason.is_some(), "{endpoint:?}: {reason:?}");
    }
}
