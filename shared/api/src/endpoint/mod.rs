//! All REST endpoints: the only place that spells a method and a path. The server's router, the functions in [`call`], the
//! OpenAPI document and `docs/reference/rest.md` are made from this table. So an endpoint without a row cannot be reached,
//! and a row without a handler does not compile. The comments of the rows are written for users of the API.
//!
//! The file is long because it is one table.

pub mod client;
mod generate;
mod needs;
pub mod openapi;

use std::collections::BTreeMap;

use pontoon_model::accounts::Email;
use pontoon_model::git::GitSource;
use pontoon_model::labels::Labels;
use pontoon_model::{
    AppLimits, AppName, AutoscaleRules, BuildId, ControllerName, DeletionId, DeploymentId, Digest, HostName, Link,
    MachineRole, OperationId, ProcessName, ProjectName, ReleaseNumber, ServoId, SiteName, StoredBackup, TokenId,
    VolumeAction,
};
use serde_json::Value;

use crate::access::audit::Audit;
use crate::access::permissions;
use crate::access::tokens::{CreateToken, CreatedToken, Token};
use crate::accounts::{self, sign_in};
use crate::apps::findings::{Dismissal, Findings};
use crate::apps::releases::{DataRollback, Deployment, Release, RollBackWithData, Rollback};
use crate::apps::servos::{RunOneOff, Servo};
use crate::apps::staged::StagedEnv;
use crate::apps::{App, ChangeEnv, ChangeLabels, CreateApp, LabelItem, Lock, Protection, SetScale, jobs, side_release};
use crate::builds::proposal::{AppSetUp, SetUpApp};
use crate::builds::settings::{AppSettings, ChangeSettings, SettingsChanged};
use crate::builds::{Build, DownloadSource, Source, StartBuild};
use crate::changed::{Changed, ItemChanged};
use crate::data::{backups, protection, replication, services, trash, volumes};
use crate::machines::balancers::{Balancer, Route};
use crate::machines::controllers::{Controller, MembershipChanged, TransferLeader, Upgrade};
use crate::machines::hosts::{Host, MaintenanceWindow, NextToBalance};
use crate::machines::{network, trust};
use crate::media::{
    Archive, Binary, Changes, Events, Git, Lines, List, Log, Progress, PushEvent, Tar, Text, WebSocket,
};
use crate::observability::status::Status;
use crate::observability::{history, log_drains, outages, requests, usage, webhooks};
use crate::query::*;
use crate::scaling::{autoscale, pools};
use crate::traffic::{acme, dns, edge, ports};
use crate::{dry_run, git_sync, operations, projects};

pub use needs::Needs;

generate::endpoints! {
    /// Apps, their configuration and their servos.
    Apps {
        /// The apps, each with only its default host name.
        ListApps: GET "/v1/apps", Any,
            list_apps() => List<App>;
        /// Creates an app without a release.
        CreateApp: POST "/v1/apps", ProjectAdmin,
            create_app(), body CreateApp => App;
        /// An app's host names, URLs, live release, scale and labels.
        ShowApp: GET "/v1/apps/{app}", ReadApp,
            show_app(app: &AppName) => App;
        /// Removes an app with all that belongs to it. Its volumes and snapshots are kept.
        DestroyApp: DELETE "/v1/apps/{app}", AdminApp,
            destroy_app(app: &AppName) => Changed;
        /// Fails as the removal of the app would fail now. Changes nothing.
        CheckRemoval: GET "/v1/apps/{app}/removal", AdminApp,
            check_removal(app: &AppName) => ();
        /// Locks an app or a service, with its volumes and snapshots, against deletion; or removes its own lock.
        LockApp: PUT "/v1/apps/{app}/lock", AdminApp,
            lock_app(app: &AppName), body Lock => Changed;
        /// The former spelling of `PUT /v1/apps/{app}/lock`.
        ProtectApp: PUT "/v1/apps/{app}/protection", AdminApp,
            protect_app(app: &AppName), body Protection => Changed;
        /// Replaces all servos.
        Restart: POST "/v1/apps/{app}/restart", DeployApp,
            restart(app: &AppName) => Changed;
        /// The environment variables, with their values.
        ShowEnv: GET "/v1/apps/{app}/env", OwnApp,
            show_env(app: &AppName) => BTreeMap<String, String>;
        /// The variables whose values differ from those of the app's servos, with both values.
        ShowStagedEnv: GET "/v1/apps/{app}/env/staged", OwnApp,
            show_staged_env(app: &AppName) => StagedEnv;
        /// Sets and removes environment variables. With `stage`, the change takes effect with the next release.
        ChangeEnv: PATCH "/v1/apps/{app}/env", OwnApp,
            change_env(app: &AppName), body ChangeEnv => Changed;
        /// What was seen to be wrong with an app's live release and its newest deployment.
        ShowFindings: GET "/v1/apps/{app}/findings", ReadApp,
            show_findings(app: &AppName) => Findings;
        /// Hides a finding, also in later releases, or shows it again.
        DismissFinding: PATCH "/v1/apps/{app}/findings", OwnApp,
            dismiss_finding(app: &AppName), body Dismissal => Changed;
        /// An app's labels.
        ShowLabels: GET "/v1/apps/{app}/labels", ReadApp,
            show_labels(app: &AppName) => Labels;
        /// Sets and removes labels of an app.
        ChangeLabels: PATCH "/v1/apps/{app}/labels", OwnApp,
            change_labels(app: &AppName), body ChangeLabels => Changed;
        /// Makes 1 to 1,000 changes of labels. The response has a result for each, in the same order. The token must cover
        /// every app.
        ChangeManyLabels: PATCH "/v1/labels", OwnApps,
            change_many_labels(), body Vec<LabelItem> => Vec<ItemChanged>;
        /// An app's servos. A `read` token sees `(hidden)` instead of the command of a one-off.
        ListServos: GET "/v1/apps/{app}/servos", ReadApp,
            list_servos(app: &AppName) => List<Servo>;
        /// The servos of all apps.
        ListAllServos: GET "/v1/servos", Any,
            list_all_servos() => List<Servo>;
        /// One servo. A one-off can still be read for a while after it has exited.
        ShowServo: GET "/v1/apps/{app}/servos/{servo}", ReadApp,
            show_servo(app: &AppName, servo: ServoId) => Servo;
        /// Replaces one servo.
        RestartServo: POST "/v1/apps/{app}/servos/{servo}/restart", OwnApp,
            restart_servo(app: &AppName, servo: ServoId) => Changed;
        /// Runs a command in a new one-off servo. With `terminal`, the servo waits up to a minute for a terminal session,
        /// which runs the command.
        RunOneOff: POST "/v1/apps/{app}/run", OwnApp,
            run_one_off(app: &AppName), body RunOneOff => Servo;
        /// Stops a one-off servo. Other servos cannot be stopped this way.
        EndOneOff: DELETE "/v1/apps/{app}/servos/{servo}", OwnApp,
            end_one_off(app: &AppName, servo: ServoId) => Changed;
        /// Runs a command in the servo, over a WebSocket. `docs/reference/terminal-protocol.md` describes the protocol.
        OpenTerminal: GET "/v1/apps/{app}/servos/{servo}/terminal", OwnApp,
            open_terminal(app: &AppName, servo: ServoId) => WebSocket;
        /// The cron jobs of an app and of its live release, when they run next, and their last runs.
        ListJobs: GET "/v1/apps/{app}/jobs", ReadApp,
            list_jobs(app: &AppName) => Vec<jobs::Job>;
        /// Adds or replaces a cron job without a deploy. It takes precedence over one of this name in the source.
        PutJob: PUT "/v1/apps/{app}/jobs/{job}", OwnApp,
            put_job(app: &AppName, job: &ProcessName), body jobs::PutJob => Changed;
        /// Removes a cron job that is not part of the source.
        RemoveJob: DELETE "/v1/apps/{app}/jobs/{job}", OwnApp,
            remove_job(app: &AppName, job: &ProcessName) => Changed;
        /// Runs a cron job now.
        RunJob: POST "/v1/apps/{app}/jobs/{job}", OwnApp,
            run_job(app: &AppName, job: &ProcessName) => Servo;
    }

    /// Sources, builds, releases and deployments.
    Builds {
        /// Uploads a source as tar.gz, zip, tar or tar.zst. The response has what was detected, and the `digest` with which
        /// a build is started.
        UploadSource: POST "/v1/apps/{app}/source", DeployApp,
            upload_source(app: &AppName), query UploadQuery, upload Archive => Source;
        /// Has the controller download a source from a URL.
        DownloadSource: POST "/v1/apps/{app}/source/download", DeployApp,
            download_source(app: &AppName), body DownloadSource => Source;
        /// Gives an app what its next build needs: the app itself, variables, secrets, stored settings and databases.
        /// Each part needs the rights of its own endpoint. If one would be refused, nothing is changed.
        SetUpApp: POST "/v1/setups", OwnApps,
            set_up_app(), body SetUpApp => AppSetUp;
        /// Builds a source and deploys the result: as the live release, or with `beside` as a preview or canary. Poll the
        /// build until it names its deployment, then poll that.
        StartBuild: POST "/v1/apps/{app}/builds", DeployApp,
            start_build(app: &AppName), body StartBuild => Build;
        /// The builds of all apps or of one, newest first.
        ListBuilds: GET "/v1/builds", Any,
            list_builds(), query AppQuery => List<Build>;
        /// The state of a build, and why it waits or failed.
        ShowBuild: GET "/v1/apps/{app}/builds/{build}", ReadApp,
            show_build(app: &AppName, build: BuildId) => Build;
        /// Cancels a build.
        CancelBuild: DELETE "/v1/apps/{app}/builds/{build}", DeployApp,
            cancel_build(app: &AppName, build: BuildId) => Changed;
        /// Builds and deploys the source of a build with `can_retry` again, with the app's present variables and without a version name.
        RetryBuild: POST "/v1/apps/{app}/builds/{build}/retry", DeployApp,
            retry_build(app: &AppName, build: BuildId), query RetryQuery => Build;
        /// An app's stored settings, and the values that its deploys use, each with its origin.
        ShowSettings: GET "/v1/apps/{app}/settings", ReadCommands,
            show_settings(app: &AppName) => AppSettings;
        /// Changes stored settings, and deploys the app with them, without an upload. They stay if that deploy fails.
        ChangeSettings: PATCH "/v1/apps/{app}/settings", OwnApp,
            change_settings(app: &AppName), body ChangeSettings => SettingsChanged;
        /// The output of a build. With `follow`, the stream ends with the build.
        BuildLog: GET "/v1/apps/{app}/builds/{build}/log", ReadCommands,
            build_log(app: &AppName, build: BuildId), query OutputQuery => Log;
        /// An app's deployments, newest first.
        ListDeployments: GET "/v1/apps/{app}/deployments", ReadApp,
            list_deployments(app: &AppName) => List<Deployment>;
        /// The state of a deployment, and why it waits or failed.
        ShowDeployment: GET "/v1/apps/{app}/deployments/{deployment}", ReadApp,
            show_deployment(app: &AppName, deployment: DeploymentId) => Deployment;
        /// Cancels a deployment that has not gone live.
        CancelDeployment: DELETE "/v1/apps/{app}/deployments/{deployment}", DeployApp,
            cancel_deployment(app: &AppName, deployment: DeploymentId) => Changed;
        /// An app's releases, newest first.
        ListReleases: GET "/v1/apps/{app}/releases", ReadApp,
            list_releases(app: &AppName) => List<Release>;
        /// Deploys an older release again; by default the one that was live before.
        Rollback: POST "/v1/apps/{app}/rollback", DeployApp,
            rollback(app: &AppName), optional_body Rollback => Changed;
        /// Says what a rollback with the app's PostgreSQL data would discard, or starts it. The token must cover the databases, too.
        RollBackWithData: POST "/v1/apps/{app}/rollback-with-data", OwnApp,
            roll_back_with_data(app: &AppName), body RollBackWithData => DataRollback;
        /// The apps that run a tag from a registry, and whether it has a newer image. Hosts check that twice a day.
        ListImages: GET "/v1/images", Any,
            list_images(), query AppQuery => List<crate::builds::images::AppImage>;
        /// Starts an operation that pulls the newest image of the app's tag, takes a snapshot of its volumes, and deploys it.
        UpdateImage: POST "/v1/apps/{app}/image/update", OwnApp,
            update_image(app: &AppName) => Changed;
        /// Turns image updates in the maintenance window on or off.
        SetAutoUpdate: PUT "/v1/apps/{app}/image", OwnApp,
            set_auto_update(app: &AppName), body crate::builds::images::SetAutoUpdate => Changed;
        /// Deploys the build of another app, with this app's variables. The token must cover both apps.
        PromoteFrom: POST "/v1/apps/{app}/promote", DeployApp,
            promote_from(app: &AppName), body side_release::PromoteFrom => Changed;
        /// An app's canaries and previews, including those that are still being built.
        ListBeside: GET "/v1/apps/{app}/beside", ReadApp,
            list_beside(app: &AppName) => Vec<side_release::SideRelease>;
        /// Starts a canary or changes its share of the requests. A share of 0 makes it a preview.
        SetBeside: PUT "/v1/apps/{app}/beside/{release}", DeployApp,
            set_beside(app: &AppName, release: ReleaseNumber), body side_release::SetSideRelease => Changed;
        /// Makes a canary or preview the live release.
        PromoteBeside: POST "/v1/apps/{app}/beside/{release}/promote", DeployApp,
            promote_beside(app: &AppName, release: ReleaseNumber), optional_body side_release::Promote => Changed;
        /// Stops a canary or preview.
        StopBeside: DELETE "/v1/apps/{app}/beside/{release}", DeployApp,
            stop_beside(app: &AppName, release: ReleaseNumber) => Changed;
        /// The first request of `git push`, in git's smart HTTP protocol. `app` may end with `.git`. The token is the
        /// password, and errors are plain text.
        BeginPush: GET "/git/{app}/info/refs", DeployApp,
            begin_push(app: &AppName), query GitServiceQuery => Git;
        /// The second request of `git push`, which sends the commits and deploys them. The body is in git's smart HTTP
        /// protocol.
        Push: POST "/git/{app}/git-receive-pack", DeployApp,
            push(app: &AppName) => Git;
        /// For the push webhook of GitHub, GitLab, Gitea, Forgejo or Bitbucket: fetches and deploys the branch that the event
        /// names. The token is the password, and errors are plain text.
        Pull: POST "/git/{app}/pull", DeployApp,
            pull(app: &AppName), query PullQuery, upload PushEvent => Progress<Text>;
        /// An app's git settings, the newest commit of its repository, and the previews of its pull requests.
        ShowGit: GET "/v1/apps/{app}/git", ReadApp,
            show_git(app: &AppName) => git_sync::GitStatus;
        /// Sets the branch and folder that `git push` deploys, for an app without a connected repository.
        SetGitSource: PUT "/v1/apps/{app}/git/source", OwnApp,
            set_git_source(app: &AppName), body GitSource => Changed;
        /// Says what a new app would be built as from a repository. Nothing is stored.
        InspectGit: POST "/v1/inspections/git", ProjectAdmin,
            inspect_git(), query InspectQuery, body git_sync::ConnectGit => Source;
        /// The repositories that a token of a forge can see.
        FindRepositories: POST "/v1/inspections/forge", ProjectAdmin,
            find_repositories(), body git_sync::FindRepositories => git_sync::Repositories;
        /// Says what a new app would be built as from an archive. Nothing is stored.
        InspectSource: POST "/v1/inspections/source", ProjectAdmin,
            inspect_source(), query InspectQuery, upload Archive => Source;
        /// Checks that a repository can be read, and from then on deploys the newest commit of its branch.
        ConnectGit: PUT "/v1/apps/{app}/git", OwnApp,
            connect_git(app: &AppName), body git_sync::ConnectGit => git_sync::GitChanged;
        /// Stops deploying from the repository, and destroys the previews. The app keeps running.
        DisconnectGit: DELETE "/v1/apps/{app}/git", OwnApp,
            disconnect_git(app: &AppName) => git_sync::GitChanged;
        /// Checks the repository now, and retries commits that have failed.
        SyncGit: POST "/v1/apps/{app}/git/sync", DeployApp,
            sync_git(app: &AppName) => Changed;
        /// Gives each pull request a preview. Existing ones are made anew.
        SetPreviews: PUT "/v1/apps/{app}/git/previews", AdminApp,
            set_previews(app: &AppName), body git_sync::SetPreviews => Changed;
        /// Destroys the previews of pull requests with their data, and makes no more.
        EndPreviews: DELETE "/v1/apps/{app}/git/previews", OwnApp,
            end_previews(app: &AppName) => Changed;
        /// Lets one commit of an outsider's pull request run as a preview.
        ApprovePull: POST "/v1/apps/{app}/git/approvals", OwnApp,
            approve_pull(app: &AppName), body git_sync::ApprovePull => Changed;
        /// The webhook of a connected repository. Any event makes the cluster check the repository. Errors are plain text.
        GitEvent: POST "/git/{app}/events", Signature,
            git_event(app: &AppName), upload PushEvent => Text;
    }

    /// Projects, which compose files and templates make.
    Projects {
        /// The projects. `default` has the apps that belong to no other one.
        ListProjects: GET "/v1/projects", Any,
            list_projects() => List<projects::Project>;
        /// A project's services and grants, and the state of its last deploy. A `deploy:APP` token must cover all its apps.
        ShowProject: GET "/v1/projects/{project}", Any,
            show_project(project: &ProjectName) => projects::Project;
        /// Creates a project, or changes its variables or grants. The token must cover all its apps.
        ChangeProject: PATCH "/v1/projects/{project}", OwnApps,
            change_project(project: &ProjectName), body projects::ChangeProject => projects::ProjectChanged;
        /// Creates an empty project.
        CreateProject: POST "/v1/projects", Admin,
            create_project(), body projects::NamedProject => Changed;
        /// Copies a project's members, quota, variables, apps and databases. Without `detach`, it answers once the new databases are ready.
        CloneProject: POST "/v1/projects/{project}/clone", Admin,
            clone_project(project: &ProjectName), body projects::CloneProject => projects::ClonedProject;
        /// Locks a project, with all its present and future apps and data, against deletion; or unlocks it.
        LockProject: PUT "/v1/projects/{project}/lock", ProjectAdmin,
            lock_project(project: &ProjectName), body Lock => Changed;
        /// Replaces a project's quota. What already runs keeps running; apps without a memory limit restart with one.
        SetQuota: PUT "/v1/projects/{project}/quota", Admin,
            set_quota(project: &ProjectName), body pontoon_model::Quota => projects::ProjectChanged;
        /// Replaces what a project may reach besides the internet, its links and the balancers. If it could reach everything, its apps
        /// restart.
        SetProjectNetwork: PUT "/v1/projects/{project}/network", Admin,
            set_project_network(project: &ProjectName), body projects::ProjectNetwork => projects::ProjectChanged;
        /// Moves an app, a database, or the data of a destroyed one into another project. It restarts if that changes its network.
        MoveApp: PUT "/v1/apps/{app}/project", Admin,
            move_app(app: &AppName), body projects::MoveApp => projects::ProjectChanged;
        /// The members of a project.
        ListMembers: GET "/v1/projects/{project}/members", Member,
            list_members(project: &ProjectName) => List<projects::ProjectMember>;
        /// Gives a role to somebody who has an account.
        SetMember: PUT "/v1/projects/{project}/members/{user}", ProjectAdmin,
            set_member(project: &ProjectName, user: &Email), body projects::SetMember => Changed;
        /// Removes a member.
        RemoveMember: DELETE "/v1/projects/{project}/members/{user}", ProjectAdmin,
            remove_member(project: &ProjectName, user: &Email) => Changed;
        /// Destroys the apps of a project. Its variables are kept if it has volumes, and so are these unless the query says otherwise.
        DestroyProject: DELETE "/v1/projects/{project}", Admin,
            destroy_project(project: &ProjectName), query DestroyProjectQuery => Changed;
        /// The variables of a project, with their values. The token must cover all its apps.
        ShowProjectEnv: GET "/v1/projects/{project}/env", OwnApps,
            show_project_env(project: &ProjectName) => BTreeMap<String, String>;
        /// Deploys a compose file, which is the body or in an archive. Poll the project until its deploy has ended. New apps need
        /// `admin`; otherwise the token must cover all apps of the project.
        DeployProject: POST "/v1/projects/{project}/deploy", DeployApps,
            deploy_project(project: &ProjectName), query DeployProjectQuery, upload Archive => projects::ProjectPlan;
        /// Says what the compose file of a repository would be deployed as. Nothing is stored.
        InspectGitProject: POST "/v1/projects/{project}/inspections/git", ProjectAdmin,
            inspect_git_project(project: &ProjectName), body projects::InspectGitProject => projects::ProjectPlan;
        /// Tries changes of a project on a copy of the cluster's state, with the caller's rights, and stores nothing.
        /// It is for `pontoon project plan`: the body is one line of JSON with the changes, followed by their sources.
        DryRunProject: POST "/v1/inspections/projects/{project}", Any,
            dry_run_project(project: &ProjectName), upload Changes => dry_run::Forecast;
        /// Cancels the deploy of a project. Services that have gone live stay so.
        CancelProjectDeploy: DELETE "/v1/projects/{project}/deploy", DeployApps,
            cancel_project_deploy(project: &ProjectName) => Changed;
        /// Deploys a template as a project, or updates one. Poll the project until its deploy has ended.
        DeployTemplate: POST "/v1/projects/{project}/template", ProjectAdmin,
            deploy_template(project: &ProjectName), body projects::DeployTemplate => projects::ProjectPlan;
        /// The catalogues of templates.
        ListTemplateSources: GET "/v1/template-sources", Member,
            list_template_sources() => Vec<projects::TemplateSource>;
        /// Adds a catalogue after reading it, or replaces the one of this name.
        PutTemplateSource: PUT "/v1/template-sources/{source}", Admin,
            put_template_source(source: &str), body projects::PutTemplateSource => Changed;
        /// Removes a catalogue. Its projects keep running.
        RemoveTemplateSource: DELETE "/v1/template-sources/{source}", Admin,
            remove_template_source(source: &str) => Changed;
        /// The templates of all catalogues that match a search.
        SearchTemplates: GET "/v1/templates", Member,
            search_templates(), query TemplateQuery => projects::FoundTemplates;
        /// A template's compose file and variables.
        ShowTemplate: GET "/v1/templates/{source}/{template}", Member,
            show_template(source: &str, template: &str) => projects::TemplateDetails;
    }

    /// Domains, certificates, ports, and how balancers treat requests.
    Traffic {
        /// The domains of all apps or of one, with the state of their certificates.
        ListDomains: GET "/v1/domains", Any,
            list_domains(), query AppQuery => List<edge::Domain>;
        /// Adds a domain to an app.
        AddDomain: POST "/v1/apps/{app}/domains", OwnApp,
            add_domain(app: &AppName), body edge::AddDomain => edge::DomainAdded;
        /// Takes a domain from another app of the project, in one step and with its certificate. If that app serves
        /// requests, this one must be ready for them.
        MoveDomain: POST "/v1/apps/{app}/domains/move", OwnApp,
            move_domain(app: &AppName), body edge::MoveDomain => Changed;
        /// Names a domain that an app will get once it is ready. While it has no other, that is its `PONTOON_DOMAIN`.
        AwaitDomain: PUT "/v1/apps/{app}/domains/awaited", OwnApp,
            await_domain(app: &AppName), body edge::AwaitDomain => Changed;
        /// Removes a domain from an app.
        RemoveDomain: DELETE "/v1/apps/{app}/domains", OwnApp,
            remove_domain(app: &AppName), query DomainQuery => Changed;
        /// Changes the base domain, and with it the default host name of every app.
        SetBaseDomain: PUT "/v1/base-domain", Admin,
            set_base_domain(), body edge::SetBaseDomain => Changed;
        /// The base domain and the DNS records that it needs. If the balancers are its name servers, also checks the delegation.
        ShowBaseDomain: GET "/v1/base-domain", Admin,
            show_base_domain() => dns::BaseDomain;
        /// Makes the balancers the name servers of the base domain, or ends that.
        SetNameServers: PUT "/v1/base-domain/name-servers", Admin,
            set_name_servers(), body dns::SetNameServers => Changed;
        /// Replaces the A and AAAA records of a name at Cloudflare, now and whenever the healthy balancers change.
        SetCloudflare: PUT "/v1/cloudflare/{name}", Admin,
            set_cloudflare(name: &str), body dns::SetCloudflare => Changed;
        /// Leaves the records of a name at Cloudflare as they are from now on, and forgets its token.
        EndCloudflare: DELETE "/v1/cloudflare/{name}", Admin,
            end_cloudflare(name: &str) => Changed;
        /// Whether a host name resolves to the balancers, as seen from this controller.
        CheckDns: GET "/v1/dns/{name}", Any,
            check_dns(name: &str) => dns::DnsCheck;
        /// An app's traffic settings, and their `version`.
        ShowTraffic: GET "/v1/apps/{app}/traffic", ReadApp,
            show_traffic(app: &AppName) => edge::Traffic;
        /// Changes the traffic settings that the body names; null restores the default. With `version`, the change is refused
        /// if the settings have changed since.
        ChangeTraffic: PATCH "/v1/apps/{app}/traffic", OwnApp,
            change_traffic(app: &AppName), body edge::ChangeTraffic => Changed;
        /// An app's `www` redirect and its basic auth user.
        ShowAccess: GET "/v1/apps/{app}/access", ReadApp,
            show_access(app: &AppName) => edge::Access;
        /// Changes the `www` redirect or basic auth. Absent fields stay as they are; null removes a setting.
        ChangeAccess: PATCH "/v1/apps/{app}/access", OwnApp,
            change_access(app: &AppName), body edge::ChangeAccess => Changed;
        /// The TCP ports of all apps or of one.
        ListPorts: GET "/v1/ports", Any,
            list_ports(), query AppQuery => List<ports::Port>;
        /// Exposes a process type on a TCP port of every balancer.
        AddPort: POST "/v1/apps/{app}/ports", OwnApp,
            add_port(app: &AppName), body ports::AddPort => ports::Port;
        /// Closes a TCP port.
        RemovePort: DELETE "/v1/apps/{app}/ports/{port}", OwnApp,
            remove_port(app: &AppName, port: u16) => Changed;
        /// The host names and the servos behind each.
        ListRoutes: GET "/v1/routes", Any,
            list_routes(), query RoutesQuery => List<Route>;
        /// The TLS certificates, without their keys.
        ListCertificates: GET "/v1/certificates", Read,
            list_certificates() => List<edge::Certificate>;
        /// Uploads a TLS certificate.
        PutCertificate: POST "/v1/certificates", Admin,
            put_certificate(), body edge::PutCertificate => edge::Certificate;
        /// Removes a TLS certificate.
        RemoveCertificate: DELETE "/v1/certificates/{fingerprint}", Admin,
            remove_certificate(fingerprint: &Digest) => Changed;
        /// The ACME settings, and the state of each host name's certificate.
        ShowAcme: GET "/v1/acme", Read,
            show_acme() => acme::Acme;
        /// Turns on ordering of certificates with ACME, or changes its settings.
        SetAcme: PUT "/v1/acme", Admin,
            set_acme(), body acme::SetAcme => Changed;
        /// Turns off ordering. Existing certificates are used until they expire.
        EndAcme: DELETE "/v1/acme", Admin,
            end_acme() => Changed;
        /// Retries failed orders now.
        RetryOrders: POST "/v1/acme/retry", Admin,
            retry_orders(), body acme::RetryOrders => Changed;
    }

    /// Volumes, snapshots, services such as databases, links between apps, and backups of the cluster.
    Data {
        /// All volumes, including those of destroyed apps.
        ListVolumes: GET "/v1/volumes", Member,
            list_volumes() => List<volumes::Volume>;
        /// Sets aside a volume that no servo uses. Its files stay on the host.
        RemoveVolume: DELETE "/v1/apps/{app}/volumes/{volume}", OwnApp,
            remove_volume(app: &AppName, volume: &str) => Changed;
        /// The volumes and snapshots of all apps that have any.
        ListData: GET "/v1/data", Member,
            list_data() => List<volumes::AppData>;
        /// An app's volumes, snapshots, unused files, and its current and last tasks; also after the app was destroyed.
        ShowData: GET "/v1/apps/{app}/data", ReadApp,
            show_data(app: &AppName) => volumes::AppData;
        /// Starts a snapshot, move, restore, destroy, failover or `use_replica`. The `index` of the response is the id of the task. `destroy`
        /// and `failover` need `admin`.
        StartVolumeTask: POST "/v1/apps/{app}/data/task", OwnApp,
            start_volume_task(app: &AppName), body VolumeAction => Changed;
        /// Cancels the current task, and leaves the volumes as they were.
        CancelVolumeTask: DELETE "/v1/apps/{app}/data/task", OwnApp,
            cancel_volume_task(app: &AppName) => Changed;
        /// Goes on with volumes that have gone back in time. Their newer replica is set aside.
        KeepVolumes: POST "/v1/apps/{app}/data/keep", OwnApp,
            keep_volumes(app: &AppName) => Changed;
        /// Starts the operation that moves what the app has written outside its volumes into volumes. The app restarts.
        AdoptFiles: POST "/v1/apps/{app}/data/adopt", OwnApp,
            adopt_files(app: &AppName), body volumes::Adopt => Changed;
        /// Deletes the files that were set aside.
        PruneVolumes: POST "/v1/apps/{app}/data/prune", AdminApp,
            prune_volumes(app: &AppName), body volumes::Prune => Changed;
        /// What was deleted in the last 48 hours, newest first.
        ListTrash: GET "/v1/trash", Member,
            list_trash() => List<trash::Deletion>;
        /// Brings it back, with the volumes and snapshots of it that were deleted later. A project needs a cluster admin.
        Undelete: POST "/v1/trash/{deletion}/restore", ProjectAdmin,
            undelete(deletion: DeletionId) => trash::Undeleted;
        /// Deletes it for good before its time. This needs a browser session, and a code of a second factor that is 48 hours old.
        Purge: POST "/v1/trash/{deletion}/purge", Admin,
            purge(deletion: DeletionId), body accounts::OneTimeCode => Changed;
        /// Replaces a volume with a tar, tar.gz or tar.zst. The `index` of the response is the id of the task that switches to it.
        ImportVolume: POST "/v1/apps/{app}/volumes/{volume}/import", OwnApp,
            import_volume(app: &AppName, volume: &str), query ImportQuery, upload Archive => Changed;
        /// The entries of a folder in an incremental snapshot, at most 50,000.
        ListSnapshotFiles: GET "/v1/apps/{app}/data/files", OwnApp,
            list_snapshot_files(app: &AppName), query SnapshotQuery => Vec<pontoon_model::SnapshotFile>;
        /// A file or folder of an incremental snapshot, as a tar.zst.
        ExportSnapshot: GET "/v1/apps/{app}/data/archive", OwnApp,
            export_snapshot(app: &AppName), query SnapshotQuery => Binary;
        /// Where the incremental snapshots of an app are, and the passwords with which restic opens them.
        ShowRepositories: GET "/v1/apps/{app}/data/repositories", OwnApp,
            show_repositories(app: &AppName) => Vec<volumes::Repository>;
        /// An app's links, by internal name.
        ListLinks: GET "/v1/apps/{app}/links", ReadApp,
            list_links(app: &AppName) => BTreeMap<String, Link>;
        /// Adds and removes links. A link with a `variable` attaches a service. The token must also cover the apps that new
        /// links lead to.
        ChangeLinks: PATCH "/v1/apps/{app}/links", OwnApp,
            change_links(app: &AppName), body services::ChangeLinks => Changed;
        /// The services, and the apps that they are attached to.
        ListServices: GET "/v1/services", Any,
            list_services() => List<services::Service>;
        /// Creates a service. A service is an app, so all endpoints of apps apply to it. An operation starts it.
        CreateService: POST "/v1/services", ProjectAdmin,
            create_service(), body services::CreateService => services::CreatedService;
        /// The URL of a service, with its password.
        ShowServiceUrl: GET "/v1/apps/{app}/service-url", OwnApp,
            show_service_url(app: &AppName) => services::ServiceUrl;
        /// Builds and deploys the current built-in source of the service's kind. Its data, settings and extensions stay.
        UpdateService: POST "/v1/apps/{app}/service-update", OwnApp,
            update_service(app: &AppName), body services::UpdateService => Build;
        /// Starts an operation that takes a PostgreSQL service to a later major version.
        UpgradeService: POST "/v1/apps/{app}/service-upgrade", OwnApp,
            upgrade_service(app: &AppName), body services::UpgradeService => Changed;
        /// Starts an operation that installs, preloads and creates an extension of PostgreSQL.
        EnableExtension: POST "/v1/apps/{app}/service-extensions", OwnApp,
            enable_extension(app: &AppName), body services::EnableExtension => Changed;
        /// Starts an operation that gives a service and its attached apps a new password, or continues one that has stopped.
        RotatePassword: POST "/v1/apps/{app}/service-password", OwnApp,
            rotate_password(app: &AppName), body services::RotatePassword => Changed;
        /// Starts an operation that loads a dump into a service. Its `input` says where to send the dump or
        /// the URL.
        ImportService: POST "/v1/apps/{app}/service-import", OwnApp,
            import_service(app: &AppName), body services::ImportService => Changed;
        /// A TCP connection to the service, over a WebSocket. Binary messages carry the bytes, and an empty one ends its
        /// direction.
        ConnectToService: GET "/v1/apps/{app}/service-connection", OwnApp,
            connect_to_service(app: &AppName) => WebSocket;
        /// Gives a PostgreSQL service its members, another service or an app a replica of its volumes, or makes it a single server again. `replication` in the list of services shows
        /// the progress.
        SetReplicas: PUT "/v1/apps/{app}/replicas", OwnApp,
            set_replicas(app: &AppName), body replication::SetReplicas => replication::ReplicasSet;
        /// Whether data gets a second copy without asking, and which data has none yet.
        ShowSecondCopies: GET "/v1/second-copies", Any,
            show_second_copies() => protection::SecondCopies;
        /// Turns second copies on or off for the apps and projects that have no setting of their own.
        SetSecondCopies: PUT "/v1/second-copies", Admin,
            set_second_copies(), body protection::SetSecondCopies => Changed;
        /// Turns second copies on or off for the apps of a project that have no setting of their own.
        SetProjectSecondCopies: PUT "/v1/projects/{project}/second-copies", ProjectAdmin,
            set_project_second_copies(project: &ProjectName), body protection::SetSecondCopies => Changed;
        /// Turns the second copy of an app, a database or a compose project on or off, and begins that change at once.
        SetAppSecondCopies: PUT "/v1/apps/{app}/second-copies", OwnApp,
            set_app_second_copies(app: &AppName), body protection::SetSecondCopies => Changed;
        /// Gives up the members of a replicated service that cannot be reached, and goes on with the one that is left. Commits may be lost.
        ForceFailover: POST "/v1/apps/{app}/replicas/force", AdminApp,
            force_failover(app: &AppName), body replication::ForceFailover => Changed;
        /// The whole state at one index, as an unencrypted tar archive. `pontoon backup` encrypts it.
        Backup: GET "/v1/backup", Admin,
            backup(), query BackupQuery => Tar;
        /// The settings of scheduled backups, how the last one went, and what a rescue would bring back; null if they are off.
        ShowBackups: GET "/v1/backups", Read,
            show_backups() => Option<backups::Backups>;
        /// Turns on scheduled backups, or changes their settings. The response has the passphrase that opens them.
        SetBackups: PUT "/v1/backups", Admin,
            set_backups(), body backups::SetBackups => backups::BackupsSet;
        /// Turns off scheduled backups. The stored ones stay.
        EndBackups: DELETE "/v1/backups", Admin,
            end_backups() => Changed;
        /// The stored backups, oldest first.
        ListStoredBackups: GET "/v1/backups/stored", Read,
            list_stored_backups() => List<StoredBackup>;
        /// Starts a backup now. `GET /v1/backups` shows how it went.
        MakeBackup: POST "/v1/backups/stored", Admin,
            make_backup() => Changed;
        /// Starts a check of the backup target and the files there. `GET /v1/backups` shows what it has found.
        CheckBackups: POST "/v1/backups/check", Admin,
            check_backups() => Changed;
        /// Declares that all other clusters that wrote to the backup target are gone, such as the one that this one was restored from.
        TakeOverBackups: POST "/v1/backups/take-over", Admin,
            take_over_backups(), body backups::TakeOver => Changed;
        /// The recovery kit, with which `pontoon rescue` rebuilds the cluster from the backup target. Changes nothing.
        ShowRecoveryKit: POST "/v1/backups/kit", Admin,
            show_recovery_kit() => backups::KitFile;
        /// Confirms that the recovery kit is saved outside the cluster, which ends the reminder.
        ConfirmRecoveryKit: PUT "/v1/backups/kit/saved", Admin,
            confirm_recovery_kit() => Changed;
    }

    /// Changes of several steps, which the cluster finishes or undoes by itself.
    Operations {
        /// The running operations and the latest ended ones, newest first.
        ListOperations: GET "/v1/operations/recent", Any,
            list_operations(), query AppQuery => List<operations::Operation>;
        /// One operation with its steps. Poll it until `state` is no longer `running`.
        ShowOperation: GET "/v1/operations/{operation}", Any,
            show_operation(operation: OperationId) => operations::Operation;
        /// Stops an operation, and undoes what can be undone. The token must cover what it changes.
        CancelOperation: DELETE "/v1/operations/{operation}", OwnApps,
            cancel_operation(operation: OperationId) => operations::Operation;
        /// What a drill of a site would do now, and what stands in its way. Changes nothing.
        PreviewDrill: GET "/v1/sites/{site}/drill", Admin,
            preview_drill(site: &SiteName) => operations::DrillPreview;
        /// Starts an operation that isolates a site for two minutes, and measures what that does.
        StartDrill: POST "/v1/sites/{site}/drill", Admin,
            start_drill(site: &SiteName) => Changed;
        /// In a cluster that `pontoon rescue` has made: starts the operation that restores its data and starts its apps, or names the running one.
        StartRescue: POST "/v1/rescue", Admin,
            start_rescue() => Changed;
    }

    /// The number and size of servos, autoscaling, quotas and cloud pools.
    Scaling {
        /// Changes the number or size of the servos of one process type.
        SetScale: PUT "/v1/apps/{app}/scale", OwnApp,
            set_scale(app: &AppName), body SetScale => Changed;
        /// An app's autoscaling rules, its load, why it is or is not being scaled, the last decisions and the forecast.
        ShowAutoscale: GET "/v1/apps/{app}/autoscale", ReadApp,
            show_autoscale(app: &AppName) => autoscale::Autoscale;
        /// Replaces the autoscaling rules of all process types. `{}` turns autoscaling off, and the number of servos stays.
        SetAutoscale: PUT "/v1/apps/{app}/autoscale", OwnApp,
            set_autoscale(app: &AppName), body BTreeMap<ProcessName, AutoscaleRules> => Changed;
        /// Reports custom metrics by name, such as the length of a queue, for the app's autoscaling rules.
        ReportMetrics: POST "/v1/apps/{app}/metrics", OwnApp,
            report_metrics(app: &AppName), body BTreeMap<String, u64> => Changed;
        /// An app's quota.
        ShowLimits: GET "/v1/apps/{app}/limits", ReadApp,
            show_limits(app: &AppName) => AppLimits;
        /// Sets an app's quota. `{}` removes it.
        SetLimits: PUT "/v1/apps/{app}/limits", Admin,
            set_limits(app: &AppName), body AppLimits => Changed;
        /// The cloud pools, with what was done and why.
        ListPools: GET "/v1/pools", Read,
            list_pools() => List<pools::Pool>;
        /// Adds or changes a cloud pool. Its template is checked with the provider. With another one, its machines are replaced one by one.
        PutPool: PUT "/v1/pools/{pool}", Admin,
            put_pool(pool: &str), body pools::PutPool => pools::SavedPool;
        /// Removes a cloud pool that has no machines.
        RemovePool: DELETE "/v1/pools/{pool}", Admin,
            remove_pool(pool: &str) => Changed;
        /// The binary `pontoon`, for new machines of a pool.
        LoadProgram: GET "/v1/program", Any,
            load_program(), query ProgramQuery => Binary;
    }

    /// Hosts, controllers and balancers.
    Machines {
        /// The hosts, with their state and capacity.
        ListHosts: GET "/v1/hosts", Read,
            list_hosts() => List<Host>;
        /// The app whose restart would spread servos more evenly. Changes nothing.
        NextToBalance: GET "/v1/hosts/balance", Read,
            next_to_balance(), query BalanceQuery => NextToBalance;
        /// Whether a drain of the host could end, with the hosts that the cluster has now.
        CheckDrain: GET "/v1/hosts/{host}/drain", Read,
            check_drain(host: &HostName) => crate::machines::hosts::DrainCheck;
        /// Moves a host's servos to other hosts. Its state is `draining`, then `drained`.
        DrainHost: POST "/v1/hosts/{host}/drain", Admin,
            drain_host(host: &HostName) => Changed;
        /// Lets a drained host have servos again.
        UndrainHost: DELETE "/v1/hosts/{host}/drain", Admin,
            undrain_host(host: &HostName) => Changed;
        /// Sets and removes labels of a host.
        LabelHost: PATCH "/v1/hosts/{host}/labels", Admin,
            label_host(host: &HostName), body ChangeLabels => Changed;
        /// When apps that cannot restart unnoticed move to renewed base images.
        ShowMaintenance: GET "/v1/maintenance", Read,
            show_maintenance() => MaintenanceWindow;
        /// Changes the maintenance window, which is open for two hours.
        SetMaintenance: PUT "/v1/maintenance", Admin,
            set_maintenance(), body pontoon_model::Maintenance => Changed;
        /// The controllers, with their role, lag, clock, disk and version.
        ListControllers: GET "/v1/controllers", Read,
            list_controllers() => Vec<Controller>;
        /// Removes a controller and revokes its key. Repeat the request until it is `done`.
        RemoveController: DELETE "/v1/controllers/{controller}", Admin,
            remove_controller(controller: &ControllerName), query RemoveControllerQuery => Progress<MembershipChanged>;
        /// Makes a learner a voter. Repeat the request until it is `done`.
        PromoteController: POST "/v1/controllers/{controller}/promote", Admin,
            promote_controller(controller: &ControllerName) => Progress<MembershipChanged>;
        /// Makes one of two voters a learner, until there is a third controller. Repeat the request until it is `done`.
        DemoteController: POST "/v1/controllers/{controller}/demote", Admin,
            demote_controller(controller: &ControllerName) => Progress<MembershipChanged>;
        /// Transfers leadership. Repeat the request until it is `done`.
        TransferLeader: POST "/v1/leader", Admin,
            transfer_leader(), body TransferLeader => Progress<MembershipChanged>;
        /// The balancers.
        ListBalancers: GET "/v1/balancers", Read,
            list_balancers() => List<Balancer>;
        /// Which machines reach each other, directly or through a relay, with round trips.
        ShowNetwork: GET "/v1/network", Read,
            show_network() => network::Network;
        /// The versions of all machines, and what blocks an upgrade of Pontoon.
        CheckUpgrade: GET "/v1/upgrade", Read,
            check_upgrade() => Upgrade;
        /// Raises the feature level now, instead of a day after an upgrade. Then no machine can go back.
        FinalizeUpgrade: POST "/v1/upgrade/finalize", Admin,
            finalize_upgrade() => Changed;
        /// How Pontoon is installed on a host's machine, and how its last upgrade through the cluster went.
        ShowInstallation: GET "/v1/hosts/{host}/upgrade", Admin,
            show_installation(host: &HostName) => pontoon_model::Installation;
        /// Has a host's agent install the Debian package or the program in the body, and restart the machine's roles. The machine goes
        /// back to the version before unless the new one is kept in time.
        UpgradeHost: POST "/v1/hosts/{host}/upgrade", Admin,
            upgrade_host(host: &HostName), query UpgradeQuery, upload Archive => pontoon_model::Installation;
        /// Keeps the new version, once the state of the upgrade is `waiting`.
        KeepUpgrade: POST "/v1/hosts/{host}/upgrade/keep", Admin,
            keep_upgrade(host: &HostName) => pontoon_model::Installation;
    }

    /// Status, logs, metrics, events, log drains and webhooks.
    Observability {
        /// A summary of the cluster, with its problems.
        ShowStatus: GET "/v1/status", Any,
            show_status() => Status;
        /// What would happen if each site or host failed now. Changes nothing.
        ShowOutages: GET "/v1/outages", Read,
            show_outages() => outages::Outages;
        /// The output of all servos of an app. With `follow`, also of those that start later.
        AppLogs: GET "/v1/apps/{app}/logs", ReadApp,
            app_logs(app: &AppName), query LogQuery => Log;
        /// The output of one servo. With `follow`, the stream ends with the servo.
        ServoLog: GET "/v1/apps/{app}/servos/{servo}/log", ReadApp,
            servo_log(app: &AppName, servo: ServoId), query OutputQuery => Log;
        /// An app's request rates, statuses and response times over the last five minutes.
        ShowRequests: GET "/v1/apps/{app}/requests", ReadApp,
            show_requests(app: &AppName) => requests::AppRequests;
        /// An app's requests, as they are answered.
        TailRequests: GET "/v1/apps/{app}/requests/tail", ReadApp,
            tail_requests(app: &AppName), query TailQuery => Lines<requests::TailLine>;
        /// CPU, memory, disk and network use of hosts and servos over the last ten seconds.
        ShowUsage: GET "/v1/usage", Any,
            show_usage() => usage::Usage;
        /// An app's requests, response times, CPU and memory over time; by default of the last day.
        AppHistory: GET "/v1/apps/{app}/history", ReadApp,
            app_history(app: &AppName), query HistoryQuery => history::History<history::AppPoint>;
        /// A host's CPU, memory and free disk space over time; by default of the last day.
        HostHistory: GET "/v1/hosts/{host}/history", Read,
            host_history(host: &HostName), query HistoryQuery => history::History<history::HostPoint>;
        /// Metrics of hosts, apps and servos for Prometheus.
        ShowMetrics: GET "/v1/metrics", Read,
            show_metrics() => Text;
        /// The changes of the state, as server-sent events. `docs/reference/events.md` describes them.
        FollowEvents: GET "/v1/events", Any,
            follow_events(), query EventQuery => Events;
        /// The log drains, and how far each has got.
        ListLogDrains: GET "/v1/log-drains", Read,
            list_log_drains() => List<log_drains::LogDrain>;
        /// Adds a log drain, or replaces the one of this name.
        PutLogDrain: PUT "/v1/log-drains/{drain}", Admin,
            put_log_drain(drain: &str), body log_drains::PutLogDrain => Changed;
        /// Removes a log drain.
        RemoveLogDrain: DELETE "/v1/log-drains/{drain}", Admin,
            remove_log_drain(drain: &str) => Changed;
        /// The webhooks, and why a delivery failed.
        ListWebhooks: GET "/v1/webhooks", Read,
            list_webhooks() => List<webhooks::Webhook>;
        /// Adds a webhook, or replaces the one of this name. Only this response contains its signing key.
        PutWebhook: PUT "/v1/webhooks/{webhook}", Admin,
            put_webhook(webhook: &str), body webhooks::PutWebhook => webhooks::WebhookAdded;
        /// Removes a webhook.
        RemoveWebhook: DELETE "/v1/webhooks/{webhook}", Admin,
            remove_webhook(webhook: &str) => Changed;
        /// Sends a test event to a webhook.
        TestWebhook: POST "/v1/webhooks/{webhook}/test", Admin,
            test_webhook(webhook: &str) => ();
    }

    /// API tokens, join tokens, the certificates of machines, and the audit log.
    Access {
        /// The API token that the request has sent.
        ShowOwnToken: GET "/v1/token", Any,
            show_own_token() => Token;
        /// The endpoints that the caller may use, and the revisions of the settings that they change.
        ShowOperations: GET "/v1/operations", Any,
            show_operations(), query OperationsQuery => permissions::Operations;
        /// The API tokens, without their secrets.
        ListTokens: GET "/v1/tokens", Account,
            list_tokens() => List<Token>;
        /// Creates an API token. Only this response contains the token itself.
        CreateToken: POST "/v1/tokens", Account,
            create_token(), body CreateToken => CreatedToken;
        /// Revokes an API token.
        RevokeToken: DELETE "/v1/tokens/{token}", Account,
            revoke_token(token: TokenId) => Changed;
        /// The tokens with which machines can join, without their secrets.
        ListJoinTokens: GET "/v1/join-tokens", Admin,
            list_join_tokens() => List<trust::JoinToken>;
        /// Creates a token with which machines join. Only this response contains the token itself.
        CreateJoinToken: POST "/v1/join-tokens", Admin,
            create_join_token(), body trust::CreateJoinToken => trust::JoinToken;
        /// Revokes a join token.
        RevokeJoinToken: DELETE "/v1/join-tokens/{id}", Admin,
            revoke_join_token(id: &str) => Changed;
        /// All machines, with their certificates.
        ListMachines: GET "/v1/machines", Read,
            list_machines() => List<trust::Machine>;
        /// Revokes a machine. Its certificates are refused from then on.
        RevokeMachine: DELETE "/v1/machines/{role}/{name}", Admin,
            revoke_machine(role: MachineRole, name: &str) => Changed;
        /// The trusted certificate authorities, and the machines that still have a certificate of an older one.
        ShowCa: GET "/v1/ca", Read,
            show_ca() => trust::Ca;
        /// Creates a new certificate authority, which signs from now on.
        RotateCa: POST "/v1/ca/rotate", Admin,
            rotate_ca() => Changed;
        /// Stops trusting the previous certificate authority.
        RetireCa: POST "/v1/ca/retire", Admin,
            retire_ca(), body trust::RetireAuthority => Changed;
        /// The audit log: changes and refused tokens of the last 90 days.
        ShowAudit: GET "/v1/audit", Admin,
            show_audit(), query AuditQuery => Audit;
        /// This API in the format OpenAPI 3.1.
        ShowOpenApi: GET "/v1/openapi.json", Any,
            show_open_api() => Value;
    }

    /// People, signing in, and the dashboard's address.
    Accounts {
        /// How people can sign in.
        ShowSignInMethods: GET "/v1/sign-in", Nothing,
            show_sign_in_methods() => sign_in::SignInMethods;
        /// Begins a session.
        SignIn: POST "/v1/sign-in", Nothing,
            sign_in(), body sign_in::SignIn => sign_in::NewSession;
        /// Says whom an invitation is for, if it is still valid.
        CheckInvitation: POST "/v1/sign-in/invitation", Nothing,
            check_invitation(), body accounts::OneTimeCode => Email;
        /// Begins single sign-on.
        BeginSso: POST "/v1/sign-in/sso", Nothing,
            begin_sso() => sign_in::SsoFlow;
        /// Who has sent this request.
        ShowAccount: GET "/v1/account", SigningIn,
            show_account() => accounts::Account;
        /// Replaces a session that waits for its second factor. Takes a TOTP code or a recovery code.
        EnterCode: POST "/v1/account/code", SigningIn,
            enter_code(), body accounts::OneTimeCode => sign_in::NewSession;
        /// Ends the session that sends this.
        SignOut: DELETE "/v1/account/session", SigningIn,
            sign_out() => Changed;
        /// Changes your password, and ends your other sessions.
        ChangePassword: PUT "/v1/account/password", Account,
            change_password(), body accounts::ChangePassword => Changed;
        /// A new key for `EnableTotp`. Nothing is stored.
        ShowTotpKey: GET "/v1/account/totp-key", SigningIn,
            show_totp_key() => accounts::TotpKey;
        /// Turns your second factor on, ends your other sessions, and answers with recovery codes. The session must be new.
        EnableTotp: PUT "/v1/account/totp", SigningIn,
            enable_totp(), body accounts::EnableTotp => Vec<String>;
        /// Turns your second factor off.
        DisableTotp: POST "/v1/account/totp/off", Account,
            disable_totp(), body accounts::OneTimeCode => Changed;
        /// Signs in the `pontoon login` that shows this code, as you.
        ApproveDevice: POST "/v1/account/devices", Account,
            approve_device(), body accounts::OneTimeCode => Changed;
        /// The URL that signs your browser in to an app for members.
        EnterApp: POST "/v1/account/tickets", Account,
            enter_app(), body sign_in::EnterApp => String;
        /// Your sessions, or for a cluster admin those of everybody. `RevokeToken` ends one.
        ListSessions: GET "/v1/sessions", Account,
            list_sessions() => List<accounts::Session>;
        /// The accounts.
        ListUsers: GET "/v1/users", Admin,
            list_users() => List<accounts::User>;
        /// Creates an account with an invitation, or replaces an invitation that is not accepted.
        InviteUser: POST "/v1/users", Admin,
            invite_user(), body accounts::InviteUser => accounts::Invitation;
        /// Ends a person's sessions, and replaces their password or link to the identity provider with an invitation.
        ResetUser: POST "/v1/users/{user}/reset", Admin,
            reset_user(user: &Email), body accounts::ResetUser => accounts::Invitation;
        /// Makes somebody a cluster admin, or takes that away.
        ChangeUser: PATCH "/v1/users/{user}", Admin,
            change_user(user: &Email), body accounts::ChangeUser => Changed;
        /// Removes an account with its sessions and tokens. Its terminals and streams end within seconds.
        RemoveUser: DELETE "/v1/users/{user}", Admin,
            remove_user(user: &Email), query RemoveUserQuery => Changed;
        /// The identity provider, the roles of its groups, and what signing in requires.
        ShowSignInSettings: GET "/v1/sign-in-settings", Admin,
            show_sign_in_settings() => sign_in::SignInSettings;
        /// Gives roles to groups, or requires single sign-on or a second factor.
        ChangeSignIn: PATCH "/v1/sign-in-settings", Admin,
            change_sign_in(), body sign_in::ChangeSignIn => Changed;
        /// Sets the identity provider. With another URL than before, its groups and links to accounts start empty.
        ConnectProvider: PUT "/v1/sign-in-settings/provider", Admin,
            connect_provider(), body sign_in::ConnectProvider => Changed;
        /// Removes the identity provider, and ends the sessions that came from it.
        DisconnectProvider: DELETE "/v1/sign-in-settings/provider", Admin,
            disconnect_provider() => Changed;
        /// The address at which balancers serve the dashboard, the API and git; null if there is none.
        ShowDashboard: GET "/v1/dashboard", Any,
            show_dashboard() => Option<sign_in::Dashboard>;
        /// Sets the dashboard's address. It must have a certificate, or be able to get one.
        SetDashboard: PUT "/v1/dashboard", Admin,
            set_dashboard(), body sign_in::SetDashboard => Changed;
        /// Stops serving the dashboard at the balancers.
        EndDashboard: DELETE "/v1/dashboard", Admin,
            end_dashboard() => Changed;
    }
}

impl Endpoint {
    /// Those that take [`permissions::REVISION_HEADER`].
    pub const WITH_REVISION: [Self; 21] = [
        Self::ChangeEnv,
        Self::SetScale,
        Self::SetAutoscale,
        Self::PutJob,
        Self::SetLimits,
        Self::ConnectGit,
        Self::SetPreviews,
        Self::ChangeLabels,
        Self::SetBeside,
        Self::SetMember,
        Self::ChangeProject,
        Self::SetQuota,
        Self::SetProjectNetwork,
        Self::SetBackups,
        Self::SetAcme,
        Self::PutPool,
        Self::ChangeSignIn,
        Self::ChangeUser,
        Self::LabelHost,
        Self::PutWebhook,
        Self::PutLogDrain,
    ];

    /// Whether the header `Idempotency-Key` has an effect. Sources and commits are identified by their content, and a
    /// repeated promotion or transfer reports its progress.
    pub fn takes_idempotency_key(self) -> bool {
        use Endpoint::{
            DownloadSource, GitEvent, ImportVolume, PromoteController, Pull, Push, TransferLeader, UploadSource,
        };
        let ignores_it = matches!(
            self,
            UploadSource
                | Self::InspectGit
                | Self::InspectGitProject
                | Self::FindRepositories
                | Self::InspectSource
                | Self::ShowRecoveryKit
                | Self::InviteUser
                | Self::ResetUser
                | Self::EnterApp
                | Self::EnterCode
                | Self::EnableTotp
                | Self::ApproveDevice
                | Self::DeployProject
                | Self::DryRunProject
                | Self::DeployTemplate
                | Self::UpgradeHost
                | Self::KeepUpgrade
                | Self::FinalizeUpgrade
                | ImportVolume
                | DownloadSource
                | Push
                | Pull
                | GitEvent
                | PromoteController
                | Self::DemoteController
                | TransferLeader
        );
        self.method() != "GET" && !ignores_it && self.needs() != Needs::Nothing
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_endpoint_is_listed_once_and_needs_access_that_fits_its_path_and_method() {
        let rows: BTreeSet<_> = Endpoint::ALL.iter().map(|row| (row.path(), row.method())).collect();
        assert_eq!(rows.len(), Endpoint::ALL.len());
        for row in Endpoint::ALL {
            let of_app = ["/v1/apps/{app}", "/git/{app}/"].iter().any(|start| row.path().starts_with(start));
            assert!(
                of_app || !matches!(row.needs(), Needs::ReadApp | Needs::DeployApp | Needs::OwnApp | Needs::AdminApp),
                "{row:?}"
            );
            // A change is never open to tokens with read access.
            // A dry run changes nothing, and checks the rights for each change that it tries.
            assert!(
                row.method() == "GET"
                    || *row == Endpoint::DryRunProject
                    || !matches!(row.needs(), Needs::Any | Needs::Read | Needs::ReadApp | Needs::Member)
            );
        }
    }
}
