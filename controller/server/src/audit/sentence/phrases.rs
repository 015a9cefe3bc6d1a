//! What each endpoint does, in the syntax of [`super::template`]. Name no field that may hold a secret: no URL,
//! command, code or value.

use pontoon_api::Endpoint;

/// Each begins with a verb in the infinitive. `None` for endpoints that only read.
pub(super) fn of(endpoint: Endpoint) -> Option<&'static str> {
    use Endpoint::*;
    Some(match endpoint {
        CreateApp => "create [the app {.name}|an app][ in the project {.project}]",
        DestroyApp => "destroy {app}",
        LockApp => "[{.locked=true}lock|{.locked=false}unlock|change the lock of] {app}",
        ProtectApp => "[{.protected=true}lock|{.protected=false}unlock|change the lock of] {app}",
        Restart => "restart {app}",
        ChangeEnv => "change the variables of {app}[, setting {.set}][, removing {.unset}]",
        ChangeLabels => "change the labels of {app}[, setting {.set}][, removing {.unset}]",
        ChangeManyLabels => "change the labels of [{.app}|several apps]",
        DismissFinding => "[{.dismissed=false}restore|dismiss] [the finding {.id}|a finding] of {app}",
        RestartServo => "restart the servo {servo} of {app}",
        RunOneOff => "run a one-off command in {app}",
        EndOneOff => "stop the one-off servo {servo} of {app}",
        PutJob => "save the cron job {job} of {app}",
        RemoveJob => "remove the cron job {job} of {app}",
        RunJob => "run the cron job {job} of {app}",
        UploadSource => "upload a source for {app}[{.dry_run=true} as a dry run]",
        DownloadSource => "fetch a source for {app} from a URL",
        StartBuild => "start a deploy of {app}[ as version {.version}]",
        ChangeSettings => "change the settings of {app}[, setting {.set}][, removing {.unset}]",
        CancelBuild => "cancel the build {build} of {app}",
        RetryBuild => "retry the build {build} of {app}",
        CancelDeployment => "cancel the deployment {deployment} of {app}",
        Rollback => "roll back {app}[ to release {.to}]",
        RollBackWithData => "[{.restore_point=*}start|prepare] a rollback of {app} with its data",
        UpdateImage => "start an update of the image of {app}",
        SetAutoUpdate => "[{.auto_update=true}turn on|{.auto_update=false}turn off|change] image updates for {app}",
        PromoteFrom => "promote the build of [{.from}|another app] to {app}",
        SetBeside => "give release {release} of {app} [{.share}%|a share] of the requests",
        PromoteBeside => "promote release {release} of {app}",
        StopBeside => "stop the canary or preview {release} of {app}",
        Push => "push commits to {app}",
        Pull => "request a deploy of {app} from its repository",
        SetGitSource => "change what a push deploys to {app}",
        InspectGit => "inspect a repository for a new app",
        InspectGitProject => "inspect a repository for the project {project}",
        FindRepositories => "list the repositories of a forge",
        InspectSource => "inspect a source for a new app",
        ConnectGit => "connect {app} to a repository",
        DisconnectGit => "disconnect {app} from its repository",
        SyncGit => "check the repository of {app} for new commits",
        SetPreviews => "set up previews of pull requests for {app}",
        EndPreviews => "turn off previews of pull requests for {app}",
        ApprovePull => "approve [pull request {.number}|a pull request] for a preview of {app}",
        GitEvent => "report an event of the repository of {app}",
        ChangeProject => {
            "change the project {project}[, setting {.set}][, removing {.unset}][, granting host access to {.grant}]\
             [, revoking the host access of {.revoke}]"
        }
        CreateProject => "create [the project {.project}|a project]",
        CloneProject => "clone the project {project}[ to {.to}][{.with_data=true} with its data]",
        LockProject => "[{.locked=true}lock|{.locked=false}unlock|change the lock of] the project {project}",
        SetQuota => "change the quota of the project {project}",
        SetProjectNetwork => "change which networks the project {project} may reach",
        MoveApp => "move {app} to [the project {.project}|another project]",
        SetMember => "give {user} [the role {.role}|a role] in the project {project}",
        RemoveMember => "remove {user} from the project {project}",
        DestroyProject => "destroy the project {project}[{.volumes=true} with its volumes]",
        DeployProject => "submit a compose file for the project {project}[{.dry_run=true} as a dry run]",
        DryRunProject => "try changes of the project {project} in a dry run",
        CancelProjectDeploy => "cancel the deploy of the project {project}",
        DeployTemplate => {
            "submit [the template {.template}|a template] for the project {project}[{.dry_run=true} as a dry run]"
        }
        PutTemplateSource => "save the template catalogue {source}",
        RemoveTemplateSource => "remove the template catalogue {source}",
        AddDomain => "add [the domain {.domain}|a domain] to {app}",
        MoveDomain => "move [the domain {.domain}|a domain][ from {.from}] to {app}",
        AwaitDomain => "prepare {app} for [the domain {.domain}|a domain]",
        RemoveDomain => "remove [the domain {.domain}|a domain] from {app}",
        SetBaseDomain => "change the base domain[ to {.base_domain}]",
        SetNameServers => "[{.on=true}turn on|{.on=false}turn off|change] the balancers' name servers",
        SetCloudflare => "turn on DNS failover at Cloudflare for {name}",
        EndCloudflare => "turn off DNS failover at Cloudflare for {name}",
        ChangeTraffic => "change the traffic settings of {app}[ ({.})]",
        ChangeAccess => "change the access settings of {app}[ ({.})]",
        AddPort => "open [the TCP port {.port}|a TCP port] for {app}",
        RemovePort => "close the TCP port {port} of {app}",
        PutCertificate => "upload a TLS certificate",
        RemoveCertificate => "remove the TLS certificate {fingerprint}",
        SetAcme => "set up automatic certificates",
        EndAcme => "turn off automatic certificates",
        RetryOrders => "retry the failed certificate orders[ of {.host}]",
        RemoveVolume => "remove the volume {volume} of {app}",
        StartVolumeTask => {
            "start [{.action=snapshot}a snapshot of|{.action=move}moving|{.action=destroy}destroying\
             |{.action=failover}a failover of|{.action=use_replica}a switch to the replica of\
             |restoring an earlier moment{.until=*} into|restoring snapshot {.snapshot} into\
             |a snapshot, restore or other task for] the volumes of {app}[, from {.from}][, to the host {.to}]"
        }
        CancelVolumeTask => "cancel the task for the volumes of {app}",
        AdoptFiles => "move the files that {app} has written into volumes",
        KeepVolumes => "keep the older volumes of {app} instead of their replica",
        PruneVolumes => "delete the unused files[{.snapshots=true} and the snapshots] of {app}",
        Undelete => "restore {deletion} from the trash",
        Purge => "delete {deletion} from the trash for good",
        ImportVolume => "import an archive into the volume {volume} of {app}",
        ChangeLinks => "change the links of {app}[, attaching {.set}][, detaching {.unset}]",
        SetUpApp => "set up [the app {.app}|an app][ in the project {.project}]",
        CreateService => {
            "create [the {.kind} service {.name}|the service {.name}|a service][ as a copy of {.like}]\
             [ as a standby of {.standby_of}]"
        }
        UpdateService => "start an update of the service {app}",
        UpgradeService => "start or rehearse an upgrade of {app}",
        EnableExtension => "start enabling an extension in {app}",
        RotatePassword => "start rotating the password of {app}",
        ImportService => "start importing a dump into {app}",
        SetSecondCopies => "[{.enabled=true}turn on|{.enabled=false}turn off|change] second copies",
        SetProjectSecondCopies => {
            "[{.enabled=true}turn on|{.enabled=false}turn off|change] the second copies of the project {project}"
        }
        SetAppSecondCopies => "[{.enabled=true}turn on|{.enabled=false}turn off|change] the second copy of {app}",
        SetReplicas => "change the number of replicas of {app}[ to {.replicas}]",
        ForceFailover => "force a failover of {app}",
        Backup => "download a backup of the cluster",
        SetBackups => "set up scheduled backups",
        EndBackups => "turn off scheduled backups",
        MakeBackup => "start a backup of the cluster",
        CheckBackups => "start a check of the backups",
        TakeOverBackups => "take over the backup target",
        ShowRecoveryKit => "download the recovery kit",
        ConfirmRecoveryKit => "confirm that the recovery kit is saved",
        CancelOperation => "cancel the operation {operation}",
        StartDrill => "start a drill of the site {site}",
        StartRescue => "start the rescue of the cluster",
        SetScale => "scale [the process {.process} of ]{app}[{.count=1} to 1 servo| to {.count} servos]",
        SetAutoscale => "change the autoscaling of {app}",
        ReportMetrics => "report custom metrics of {app}",
        SetLimits => "change the quota of {app}",
        PutPool => "submit the settings of the cloud pool {pool}[{.dry_run=true} as a dry run]",
        RemovePool => "remove the cloud pool {pool}",
        DrainHost => "start draining the host {host}",
        UndrainHost => "return the host {host} to service",
        LabelHost => "change the labels of the host {host}[, setting {.set}][, removing {.unset}]",
        SetMaintenance => "change the maintenance window",
        RemoveController => "request the removal of the controller {controller}",
        PromoteController => "request that the controller {controller} become a voter",
        DemoteController => "request that the controller {controller} become a learner",
        TransferLeader => "request a transfer of leadership[ to {.to}]",
        FinalizeUpgrade => "finalize the upgrade of the cluster",
        UpgradeHost => "start [{.previous=true}a downgrade|an upgrade] of the host {host}",
        KeepUpgrade => "keep the new version on the host {host}",
        PutLogDrain => "save the log drain {drain}",
        RemoveLogDrain => "remove the log drain {drain}",
        PutWebhook => "save the webhook {webhook}",
        RemoveWebhook => "remove the webhook {webhook}",
        TestWebhook => "test the webhook {webhook}",
        CreateToken => "create [the API token \"{.name}\"|an API token][ with the scope {.scopes}]",
        RevokeToken => "revoke the {token}",
        CreateJoinToken => "create a join token[ for the role {.role}]",
        RevokeJoinToken => "revoke the join token {id}",
        RevokeMachine => "revoke the {role} {name}",
        RotateCa => "rotate the certificate authority",
        RetireCa => "retire the previous certificate authority",
        SignIn => "sign in",
        CheckInvitation => "open an invitation",
        BeginSso => "start single sign-on",
        EnterCode => "enter a code of their second factor",
        SignOut => "sign out",
        ChangePassword => "change their password",
        EnableTotp => "turn on their second factor",
        DisableTotp => "turn off their second factor",
        ApproveDevice => "approve a sign-in of the CLI",
        EnterApp => "sign in to an app for members",
        InviteUser => "invite [{.email}|somebody][ ({.roles})]",
        ResetUser => "reset the password[{.totp=true} and the second factor] of {user}",
        ChangeUser => {
            "[{.admin=true}give the role cluster admin to|{.admin=false}take the role cluster admin from\
             |change the role of] {user}"
        }
        RemoveUser => "remove the account of {user}",
        ChangeSignIn => {
            "change the rules for signing in[, require single sign-on: {.require_sso}][, require a second factor: \
             {.require_totp}][, allow only {.allow_from}][, roles of the groups {.groups}]"
        }
        ConnectProvider => "connect an identity provider",
        DisconnectProvider => "disconnect the identity provider",
        SetDashboard => "set the dashboard's address[ to {.address}]",
        EndDashboard => "remove the dashboard's address",
        _ => return None,
    })
}

pub(super) fn past_tense(verb: &str) -> String {
    let irregular = match verb {
        "cancel" => "cancelled",
        "give" => "gave",
        "keep" => "kept",
        "reset" | "set" => verb,
        "retry" => "retried",
        "run" => "ran",
        "stop" => "stopped",
        "submit" => "submitted",
        "take" => "took",
        _ => return format!("{}ed", verb.trim_end_matches('e')),
    };
    irregular.to_owned()
}
