//! Maps each endpoint of `pontoon_api` to its handler. An endpoint without one does not compile.

#[cfg(feature = "next-level")]
mod next_level;
mod openapi;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use axum::extract::FromRef;
use axum::routing::MethodRouter;
use pontoon_api::Endpoint;

use crate::builds::download::Downloads;
use crate::builds::git::Repositories;
use crate::data::{self, backup, volumes};
use crate::observability::problems::ProblemTimes;
use crate::observability::{self, log_drain, webhook};
use crate::rest::guard::route;
use crate::rest::{Api, Cluster, Rest, error};
use crate::scaling::autoscale::{self, ScalingStatuses};
use crate::scaling::pools;
use crate::traffic::{self, acme};
use crate::{access, accounts, apps, builds, dry_run, git_sync, machines, operations, projects};

/// [`Api`], and what features keep for themselves. A handler extracts the parts that it needs, never the whole.
pub(crate) struct Shared {
    pub(crate) api: Api,
    pub(crate) scaling: ScalingStatuses,
    pub(crate) repositories: Repositories,
    pub(crate) downloads: Downloads,
    pub(crate) problem_times: ProblemTimes,
    pub(crate) guesses: accounts::Guesses,
}

macro_rules! extractable {
    ($($field:ident: $part:ty),*) => {$(
        impl FromRef<Arc<Shared>> for $part {
            fn from_ref(shared: &Arc<Shared>) -> Self {
                shared.$field.clone()
            }
        }
    )*};
}

extractable!(api: Api, scaling: ScalingStatuses, repositories: Repositories, downloads: Downloads, problem_times: ProblemTimes);
extractable!(guesses: accounts::Guesses);

impl FromRef<Arc<Shared>> for Cluster {
    fn from_ref(shared: &Arc<Shared>) -> Self {
        shared.api.cluster.clone()
    }
}

impl FromRef<Arc<Shared>> for projects::upload::GitSources {
    fn from_ref(shared: &Arc<Shared>) -> Self {
        Self { downloads: shared.downloads.clone(), repositories: shared.repositories.clone() }
    }
}

impl FromRef<Arc<Shared>> for git_sync::GitSync {
    fn from_ref(shared: &Arc<Shared>) -> Self {
        Self { api: shared.api.clone(), downloads: shared.downloads.clone(), repositories: shared.repositories.clone() }
    }
}

/// The REST API with all its handlers.
pub(crate) fn rest(shared: Shared) -> Rest {
    Rest::new(shared.api.clone(), routes(shared))
}

/// Maps an endpoint to its handler, behind the check of the scope that it needs.
fn handler(endpoint: Endpoint) -> MethodRouter<Arc<Shared>> {
    match endpoint {
        Endpoint::ShowOutages => route(endpoint, observability::outages::show),
        Endpoint::ShowStatus => route(endpoint, observability::status::show),
        Endpoint::ListApps => route(endpoint, apps::handlers::list),
        Endpoint::CreateApp => route(endpoint, apps::handlers::create),
        Endpoint::ShowApp => route(endpoint, apps::handlers::show),
        Endpoint::CheckRemoval => route(endpoint, apps::handlers::check_removal),
        Endpoint::DestroyApp => route(endpoint, apps::handlers::destroy),
        Endpoint::LockApp => route(endpoint, apps::handlers::lock),
        Endpoint::ProtectApp => route(endpoint, apps::handlers::protect),
        Endpoint::UploadSource => route(endpoint, builds::source::upload),
        Endpoint::DownloadSource => route(endpoint, builds::source::download),
        Endpoint::StartBuild => route(endpoint, builds::handlers::start),
        Endpoint::BeginPush => route(endpoint, builds::git::references),
        Endpoint::Push => route(endpoint, builds::git::push),
        Endpoint::Pull => route(endpoint, git_sync::push_webhook::receive),
        Endpoint::ShowGit => route(endpoint, git_sync::handlers::show),
        Endpoint::SetGitSource => route(endpoint, git_sync::handlers::set_source),
        Endpoint::FindRepositories => route(endpoint, git_sync::connect::find_repositories),
        Endpoint::InspectGit => route(endpoint, git_sync::connect::inspect),
        Endpoint::InspectGitProject => route(endpoint, git_sync::connect::inspect_project),
        Endpoint::InspectSource => route(endpoint, builds::source::inspect),
        Endpoint::ConnectGit => route(endpoint, git_sync::connect::connect),
        Endpoint::DisconnectGit => route(endpoint, git_sync::connect::disconnect),
        Endpoint::SyncGit => route(endpoint, git_sync::handlers::sync),
        Endpoint::SetPreviews => route(endpoint, git_sync::handlers::set_previews),
        Endpoint::EndPreviews => route(endpoint, git_sync::handlers::end_previews),
        Endpoint::ApprovePull => route(endpoint, git_sync::handlers::approve),
        Endpoint::GitEvent => route(endpoint, git_sync::events::receive),
        Endpoint::ShowBuild => route(endpoint, builds::handlers::show),
        Endpoint::ListDeployments => route(endpoint, builds::handlers::deployments),
        Endpoint::CancelDeployment => route(endpoint, builds::handlers::cancel_deployment),
        Endpoint::ListJobs => route(endpoint, apps::jobs::list),
        Endpoint::PutJob => route(endpoint, apps::jobs::put),
        Endpoint::RemoveJob => route(endpoint, apps::jobs::remove),
        Endpoint::RunJob => route(endpoint, apps::jobs::run),
        Endpoint::ListBuilds => route(endpoint, builds::handlers::list),
        Endpoint::ShowSettings => route(endpoint, builds::settings::show),
        Endpoint::ChangeSettings => route(endpoint, builds::settings::change),
        Endpoint::RetryBuild => route(endpoint, builds::retry::start),
        Endpoint::CancelBuild => route(endpoint, builds::handlers::cancel),
        Endpoint::BuildLog => route(endpoint, observability::logs::build),
        Endpoint::ShowDeployment => route(endpoint, builds::handlers::deployment),
        Endpoint::ListReleases => route(endpoint, apps::releases::list),
        Endpoint::Rollback => route(endpoint, apps::releases::rollback),
        Endpoint::PromoteFrom => route(endpoint, builds::promote::from),
        Endpoint::Restart => route(endpoint, apps::releases::restart),
        Endpoint::SetScale => route(endpoint, apps::handlers::scale),
        Endpoint::ShowAutoscale => route(endpoint, autoscale::handlers::show),
        Endpoint::SetAutoscale => route(endpoint, autoscale::handlers::set),
        Endpoint::ReportMetrics => route(endpoint, autoscale::handlers::report),
        Endpoint::ShowEnv => route(endpoint, apps::env::show),
        Endpoint::ShowStagedEnv => route(endpoint, apps::env::show_staged),
        Endpoint::ChangeEnv => route(endpoint, apps::env::change),
        Endpoint::ShowFindings => route(endpoint, observability::findings::show),
        Endpoint::DismissFinding => route(endpoint, observability::findings::dismiss),
        Endpoint::ShowLabels => route(endpoint, apps::labels::show),
        Endpoint::ChangeLabels => route(endpoint, apps::labels::change),
        Endpoint::ChangeManyLabels => route(endpoint, apps::labels::change_many),
        Endpoint::RunOneOff => route(endpoint, apps::servos::run),
        Endpoint::ListAllServos => route(endpoint, apps::servos::list_all),
        Endpoint::ListServos => route(endpoint, apps::servos::list),
        Endpoint::ShowServo => route(endpoint, apps::servos::show),
        Endpoint::EndOneOff => route(endpoint, apps::servos::end),
        Endpoint::RestartServo => route(endpoint, apps::servos::restart),
        Endpoint::ServoLog => route(endpoint, observability::logs::servo),
        Endpoint::OpenTerminal => route(endpoint, apps::terminals::open),
        Endpoint::AppLogs => route(endpoint, observability::logs::app),
        Endpoint::ShowRequests => route(endpoint, observability::requests::show),
        Endpoint::TailRequests => route(endpoint, observability::requests::tail),
        Endpoint::FollowEvents => route(endpoint, observability::events::follow),
        Endpoint::ListProjects => route(endpoint, projects::handlers::list),
        Endpoint::ShowProject => route(endpoint, projects::handlers::show),
        Endpoint::ChangeProject => route(endpoint, projects::handlers::change),
        Endpoint::DestroyProject => route(endpoint, projects::handlers::destroy),
        Endpoint::ShowProjectEnv => route(endpoint, projects::handlers::env),
        Endpoint::DeployProject => route(endpoint, projects::upload::deploy),
        Endpoint::DryRunProject => route(endpoint, dry_run::run),
        Endpoint::CancelProjectDeploy => route(endpoint, projects::handlers::cancel),
        Endpoint::DeployTemplate => route(endpoint, projects::templates::deploy),
        Endpoint::ListTemplateSources => route(endpoint, projects::templates::sources),
        Endpoint::PutTemplateSource => route(endpoint, projects::templates::put_source),
        Endpoint::RemoveTemplateSource => route(endpoint, projects::templates::remove_source),
        Endpoint::SearchTemplates => route(endpoint, projects::templates::search),
        Endpoint::ShowTemplate => route(endpoint, projects::templates::show),
        Endpoint::ListDomains => route(endpoint, traffic::edge::domains),
        Endpoint::AddDomain => route(endpoint, traffic::edge::add_domain),
        Endpoint::MoveDomain => route(endpoint, traffic::domain_moves::move_domain),
        Endpoint::AwaitDomain => route(endpoint, traffic::domain_moves::await_domain),
        Endpoint::RemoveDomain => route(endpoint, traffic::edge::remove_domain),
        Endpoint::SetBaseDomain => route(endpoint, traffic::edge::set_base_domain),
        Endpoint::ShowBaseDomain => route(endpoint, traffic::zone::show),
        Endpoint::SetNameServers => route(endpoint, traffic::zone::set),
        Endpoint::SetCloudflare => route(endpoint, traffic::dns_failover::handlers::set),
        Endpoint::EndCloudflare => route(endpoint, traffic::dns_failover::handlers::end),
        Endpoint::CheckDns => route(endpoint, traffic::dns::check),
        Endpoint::ShowTraffic => route(endpoint, traffic::edge::traffic),
        Endpoint::ChangeTraffic => route(endpoint, traffic::edge::change_traffic),
        Endpoint::ShowAccess => route(endpoint, traffic::app_access::show),
        Endpoint::ChangeAccess => route(endpoint, traffic::app_access::change),
        Endpoint::ShowLimits => route(endpoint, traffic::app_access::limits),
        Endpoint::SetLimits => route(endpoint, traffic::app_access::set_limits),
        Endpoint::ListBeside => route(endpoint, apps::side_release::list),
        Endpoint::SetBeside => route(endpoint, apps::side_release::set),
        Endpoint::PromoteBeside => route(endpoint, apps::side_release::promote),
        Endpoint::StopBeside => route(endpoint, apps::side_release::stop),
        Endpoint::ListPorts => route(endpoint, traffic::ports::list),
        Endpoint::AddPort => route(endpoint, traffic::ports::add),
        Endpoint::RemovePort => route(endpoint, traffic::ports::remove),
        Endpoint::ListCertificates => route(endpoint, traffic::edge::certificates),
        Endpoint::PutCertificate => route(endpoint, traffic::edge::put_certificate),
        Endpoint::RemoveCertificate => route(endpoint, traffic::edge::remove_certificate),
        Endpoint::ShowAcme => route(endpoint, acme::handlers::show),
        Endpoint::SetAcme => route(endpoint, acme::handlers::set),
        Endpoint::EndAcme => route(endpoint, acme::handlers::end),
        Endpoint::RetryOrders => route(endpoint, acme::handlers::retry),
        Endpoint::ShowUsage => route(endpoint, observability::usage::show),
        Endpoint::AppHistory => route(endpoint, observability::history::of_app),
        Endpoint::HostHistory => route(endpoint, observability::history::of_host),
        Endpoint::ShowMetrics => route(endpoint, observability::metrics::show),
        Endpoint::ListVolumes => route(endpoint, volumes::handlers::list),
        Endpoint::RemoveVolume => route(endpoint, volumes::handlers::remove),
        Endpoint::ListData => route(endpoint, volumes::handlers::list_data),
        Endpoint::ShowData => route(endpoint, volumes::handlers::show),
        Endpoint::StartVolumeTask => route(endpoint, volumes::handlers::start),
        Endpoint::CancelVolumeTask => route(endpoint, volumes::handlers::cancel),
        Endpoint::ImportVolume => route(endpoint, volumes::files::import),
        Endpoint::ListSnapshotFiles => route(endpoint, volumes::files::list),
        Endpoint::ExportSnapshot => route(endpoint, volumes::files::export),
        Endpoint::ShowRepositories => route(endpoint, volumes::files::repositories),
        Endpoint::AdoptFiles => route(endpoint, volumes::adoption::adopt),
        Endpoint::KeepVolumes => route(endpoint, volumes::handlers::keep),
        Endpoint::PruneVolumes => route(endpoint, volumes::handlers::prune),
        Endpoint::ListLinks => route(endpoint, data::links::list),
        Endpoint::ChangeLinks => route(endpoint, data::links::change),
        Endpoint::ListServices => route(endpoint, data::services::handlers::list),
        Endpoint::SetUpApp => route(endpoint, crate::setup::run),
        Endpoint::CreateService => route(endpoint, data::services::handlers::create),
        Endpoint::ShowSecondCopies => route(endpoint, data::protection::show),
        Endpoint::SetSecondCopies => route(endpoint, data::protection::set_of_cluster),
        Endpoint::SetProjectSecondCopies => route(endpoint, data::protection::set_of_project),
        Endpoint::SetAppSecondCopies => route(endpoint, data::protection::set_of_app),
        Endpoint::SetReplicas => route(endpoint, data::replication::set_replicas),
        Endpoint::ForceFailover => route(endpoint, data::replication::force),
        Endpoint::ShowServiceUrl => route(endpoint, data::services::handlers::url),
        Endpoint::UpdateService => route(endpoint, data::services::handlers::update),
        Endpoint::UpgradeService => route(endpoint, data::services::handlers::upgrade),
        Endpoint::EnableExtension => route(endpoint, data::services::handlers::enable_extension),
        Endpoint::RotatePassword => route(endpoint, data::services::handlers::rotate_password),
        Endpoint::ImportService => route(endpoint, data::services::handlers::import),
        Endpoint::ListOperations => route(endpoint, operations::handlers::list),
        Endpoint::ShowOperation => route(endpoint, operations::handlers::show),
        Endpoint::CancelOperation => route(endpoint, operations::handlers::cancel),
        Endpoint::PreviewDrill => route(endpoint, operations::drill::handlers::preview),
        Endpoint::StartDrill => route(endpoint, operations::drill::handlers::start),
        Endpoint::StartRescue => route(endpoint, operations::handlers::start_rescue),
        Endpoint::ConnectToService => route(endpoint, data::proxy::open),
        Endpoint::ListPools => route(endpoint, pools::handlers::list),
        Endpoint::PutPool => route(endpoint, pools::handlers::put),
        Endpoint::RemovePool => route(endpoint, pools::handlers::remove),
        Endpoint::LoadProgram => route(endpoint, pools::handlers::program),
        Endpoint::ListLogDrains => route(endpoint, log_drain::handlers::list),
        Endpoint::PutLogDrain => route(endpoint, log_drain::handlers::put),
        Endpoint::RemoveLogDrain => route(endpoint, log_drain::handlers::remove),
        Endpoint::ListWebhooks => route(endpoint, webhook::handlers::list),
        Endpoint::PutWebhook => route(endpoint, webhook::handlers::put),
        Endpoint::RemoveWebhook => route(endpoint, webhook::handlers::remove),
        Endpoint::TestWebhook => route(endpoint, webhook::handlers::test),
        Endpoint::ListHosts => route(endpoint, machines::hosts::list),
        Endpoint::NextToBalance => route(endpoint, machines::hosts::next_to_balance),
        Endpoint::CheckDrain => route(endpoint, machines::hosts::check_drain),
        Endpoint::DrainHost => route(endpoint, machines::hosts::drain),
        Endpoint::LabelHost => route(endpoint, machines::hosts::label),
        Endpoint::UndrainHost => route(endpoint, machines::hosts::undrain),
        Endpoint::ShowMaintenance => route(endpoint, apps::maintenance::show),
        Endpoint::ListImages => route(endpoint, builds::image_updates::list),
        Endpoint::UpdateImage => route(endpoint, builds::image_updates::update),
        Endpoint::SetAutoUpdate => route(endpoint, builds::image_updates::set_auto_update),
        Endpoint::SetMaintenance => route(endpoint, apps::maintenance::set),
        Endpoint::ListControllers => route(endpoint, machines::controllers::list),
        Endpoint::RemoveController => route(endpoint, machines::controllers::remove),
        Endpoint::PromoteController => route(endpoint, machines::controllers::promote),
        Endpoint::DemoteController => route(endpoint, machines::controllers::demote),
        Endpoint::TransferLeader => route(endpoint, machines::controllers::transfer),
        Endpoint::ListJoinTokens => route(endpoint, machines::trust::tokens),
        Endpoint::CreateJoinToken => route(endpoint, machines::trust::create_token),
        Endpoint::RevokeJoinToken => route(endpoint, machines::trust::revoke_token),
        Endpoint::ListMachines => route(endpoint, machines::trust::machines),
        Endpoint::RevokeMachine => route(endpoint, machines::trust::revoke_machine),
        Endpoint::ShowCa => route(endpoint, machines::trust::ca),
        Endpoint::RotateCa => route(endpoint, machines::trust::rotate_ca),
        Endpoint::RetireCa => route(endpoint, machines::trust::retire_ca),
        Endpoint::ListBalancers => route(endpoint, machines::balancers::list),
        Endpoint::ShowNetwork => route(endpoint, machines::network::show),
        Endpoint::ListRoutes => route(endpoint, machines::balancers::routes),
        Endpoint::CreateProject => route(endpoint, projects::handlers::create),
        Endpoint::CloneProject => route(endpoint, projects::clone::clone),
        Endpoint::LockProject => route(endpoint, projects::handlers::lock),
        Endpoint::SetQuota => route(endpoint, projects::handlers::set_quota),
        Endpoint::SetProjectNetwork => route(endpoint, projects::network::set),
        Endpoint::MoveApp => route(endpoint, apps::membership::move_app),
        Endpoint::ListMembers => route(endpoint, projects::members::list),
        Endpoint::SetMember => route(endpoint, projects::members::set),
        Endpoint::RemoveMember => route(endpoint, projects::members::remove),
        Endpoint::ShowSignInMethods => route(endpoint, accounts::sign_in::methods),
        Endpoint::SignIn => route(endpoint, accounts::sign_in::begin),
        Endpoint::CheckInvitation => route(endpoint, accounts::sign_in::check_invitation),
        Endpoint::BeginSso => route(endpoint, accounts::sso::begin),
        Endpoint::ShowAccount => route(endpoint, accounts::own::show),
        Endpoint::EnterCode => route(endpoint, accounts::totp::enter),
        Endpoint::SignOut => route(endpoint, accounts::own::sign_out),
        Endpoint::ChangePassword => route(endpoint, accounts::own::change_password),
        Endpoint::ShowTotpKey => route(endpoint, accounts::totp::new_key),
        Endpoint::EnableTotp => route(endpoint, accounts::totp::enable),
        Endpoint::DisableTotp => route(endpoint, accounts::totp::disable),
        Endpoint::ApproveDevice => route(endpoint, accounts::own::approve_device),
        Endpoint::EnterApp => route(endpoint, accounts::tickets::issue),
        Endpoint::ListSessions => route(endpoint, accounts::own::sessions),
        Endpoint::ListUsers => route(endpoint, accounts::users::list),
        Endpoint::InviteUser => route(endpoint, accounts::users::invite),
        Endpoint::ResetUser => route(endpoint, accounts::users::reset),
        Endpoint::ChangeUser => route(endpoint, accounts::users::change),
        Endpoint::RemoveUser => route(endpoint, accounts::users::remove),
        Endpoint::ShowSignInSettings => route(endpoint, accounts::settings::show),
        Endpoint::ChangeSignIn => route(endpoint, accounts::settings::change),
        Endpoint::ConnectProvider => route(endpoint, accounts::settings::connect),
        Endpoint::DisconnectProvider => route(endpoint, accounts::settings::disconnect),
        Endpoint::ShowDashboard => route(endpoint, accounts::settings::dashboard),
        Endpoint::SetDashboard => route(endpoint, accounts::settings::set_dashboard),
        Endpoint::EndDashboard => route(endpoint, accounts::settings::end_dashboard),
        Endpoint::ShowOperations => route(endpoint, access::operations::show),
        Endpoint::ShowOwnToken => route(endpoint, access::tokens::own),
        Endpoint::ListTokens => route(endpoint, access::tokens::list),
        Endpoint::CreateToken => route(endpoint, access::tokens::create),
        Endpoint::RevokeToken => route(endpoint, access::tokens::revoke),
        Endpoint::ShowInstallation => route(endpoint, machines::installation::show),
        Endpoint::UpgradeHost => route(endpoint, machines::installation::upgrade),
        Endpoint::KeepUpgrade => route(endpoint, machines::installation::keep),
        Endpoint::CheckUpgrade => route(endpoint, machines::upgrade::check),
        Endpoint::FinalizeUpgrade => route(endpoint, machines::upgrade::finalize),
        Endpoint::ShowAudit => route(endpoint, access::audit::show),
        Endpoint::Backup => route(endpoint, backup::download::make),
        Endpoint::ShowOpenApi => route(endpoint, openapi::show),
        Endpoint::ShowBackups => route(endpoint, backup::handlers::show),
        Endpoint::SetBackups => route(endpoint, backup::handlers::set),
        Endpoint::EndBackups => route(endpoint, backup::handlers::end),
        Endpoint::ListStoredBackups => route(endpoint, backup::handlers::stored),
        Endpoint::MakeBackup => route(endpoint, backup::handlers::make),
        Endpoint::CheckBackups => route(endpoint, backup::handlers::check),
        Endpoint::TakeOverBackups => route(endpoint, backup::handlers::take_over),
        Endpoint::ShowRecoveryKit => route(endpoint, backup::kit::show),
        Endpoint::ConfirmRecoveryKit => route(endpoint, backup::kit::confirm),
        Endpoint::ListTrash => route(endpoint, data::trash::list),
        Endpoint::Undelete => route(endpoint, data::trash::restore),
        Endpoint::Purge => route(endpoint, data::trash::purge),
        Endpoint::RollBackWithData => route(endpoint, data::rollback::with_data),
    }
}

/// All routes, made from the table of endpoints. Each has its full path: a nested router would take apart and rebuild
/// the path and extensions of every request.
fn routes(shared: Shared) -> Router {
    let all = Endpoint::ALL.iter();
    let routes = all.fold(Router::new(), |routes, endpoint| routes.route(endpoint.path(), handler(*endpoint)));
    #[cfg(feature = "next-level")]
    let routes = {
        use pontoon_api::Needs::{OwnApp, ReadApp};

        use crate::rest::guard::{erase, guarded};
        let show = guarded("ShowNote", "GET", ReadApp, erase(next_level::show));
        let change = guarded("ChangeNote", "PUT", OwnApp, erase(next_level::change));
        routes.route("/v1/apps/{app}/note", show.merge(change))
    };
    routes.fallback(error::no_such_path).method_not_allowed_fallback(error::no_such_method).with_state(Arc::new(shared))
}
