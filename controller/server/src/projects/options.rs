//! What the state says about how a project's compose file is read.

use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_core::{State, level};
use pontoon_kit::password::Htpasswd;
use pontoon_model::{AppName, ComposeSettings, Project, ProjectName};
use pontoon_source::compose::{HostNames, Options, Values};

use super::convert;
use super::variables::variables;
use crate::rest::Cluster;
use crate::rest::error::ApiResult;

pub(super) fn of_project(cluster: &Cluster, state: &Arc<State>, name: &ProjectName) -> ApiResult<Options> {
    let known = state.project(name);
    let original = known.and_then(|known| state.project(&(&known.preview_of.as_ref()?.app).into()));
    let mut options = Options::new(name.clone(), Values::new());
    options.stored = variables(cluster, state, name)?;
    options.local_variables = known.map(|known| known.local_variables.clone()).unwrap_or_default();
    options.has_level_8 = state.feature_level() >= level::COMPOSE_ADDRESSES;
    options.compose = original.or(known).map(|row| row.compose.clone()).unwrap_or_default();
    options.compose.fills_variables |= options.has_level_8 && (original.is_some() || is_new(state, name));
    options.guarded = original.or(known).map(|row| guarded(state, row)).unwrap_or_default();
    if original.is_some() {
        options.compose.addresses.public.iter_mut().for_each(|choice| choice.host = None);
        options.leaves_secrets_empty = true;
    }
    let is_preview = original.is_some();
    options.hosts = Arc::new(Names { state: state.clone(), project: name.clone(), is_preview, follows_domains: true });
    Ok(options)
}

/// The variables of a template have only the host names that were chosen for it.
pub(super) fn of_template(cluster: &Cluster, state: &Arc<State>, name: &ProjectName) -> ApiResult<Options> {
    let mut options = of_project(cluster, state, name)?;
    options.compose = ComposeSettings { fills_variables: options.compose.fills_variables, ..Default::default() };
    let (state, project) = (state.clone(), name.clone());
    options.hosts = Arc::new(Names { state, project, is_preview: false, follows_domains: false });
    Ok(options)
}

/// Whether nothing of it has ever run.
pub(super) fn is_new(state: &State, name: &ProjectName) -> bool {
    state.project(name).is_none_or(|known| {
        let has_data = known.group.as_ref().is_some_and(|group| state.volumes_of(&group.name).is_some());
        !has_data && known.members().all(|app| state.live_release(app).is_none())
    })
}

/// A password from the labels of an earlier deploy does not count.
fn guarded(state: &State, project: &Project) -> BTreeSet<String> {
    let is_guarded = |app: &AppName| {
        let access = state.edge().access_of(app).0;
        access.members || access.login.is_some_and(|login| Htpasswd::of(&login.hash).is_none())
    };
    project.services.iter().filter(|(_, service)| is_guarded(&service.app)).map(|(name, _)| name.clone()).collect()
}

struct Names {
    state: Arc<State>,
    project: ProjectName,
    is_preview: bool,
    follows_domains: bool,
}

impl HostNames for Names {
    fn base_domain(&self) -> &str {
        &self.state.settings().base_domain
    }

    fn url_of(&self, host: &str) -> String {
        convert::url_of(&self.state, host)
    }

    /// A second copy of a repository, as for staging, leaves the first one's names alone.
    fn is_free(&self, host: &str) -> bool {
        let state = &self.state;
        let on_host = state.edge().domains_at(host).map(|row| row.app.clone());
        let mut owners = on_host.chain(state.owner_of_default_host(host));
        let is_dashboard = state.edge().dashboard().is_some_and(|dashboard| dashboard.host == host);
        !self.is_preview
            && !is_dashboard
            && owners.all(|app| state.owning_project(&app).as_ref() == Some(&self.project))
    }

    fn domain_of(&self, app: &AppName) -> Option<String> {
        let whole = self.state.edge().main_domains_of(app).filter(|_| self.follows_domains);
        let whole = whole.filter(|row| row.domain.wildcard().is_none() && row.domain.path() == "/");
        whole.min_by_key(|row| row.added_at).map(|row| row.domain.host().to_owned())
    }
}
