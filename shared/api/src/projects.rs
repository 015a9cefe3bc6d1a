//! Projects, and the templates that they can be made from.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::accounts::{Email, Role};
use pontoon_model::{
    AddressChoices, AppName, BuildId, ComposeSettings, DeploymentId, Destination, Digest, Grant, HostName, ProjectName,
    Quota, ReleaseNumber, TemplateOrigin,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::states::{ProjectDeployState, StepState, ValueSource};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Project {
    pub name: ProjectName,
    pub services: Vec<ProjectService>,
    /// The host of its group.
    pub host: Option<HostName>,
    /// If it is a group: the name under which its volumes and snapshots are listed.
    pub data_owner: Option<AppName>,
    pub has_volumes: bool,
    /// The names of its variables.
    pub variables: Vec<String>,
    /// By service.
    pub grants: BTreeMap<String, Grant>,
    /// Whether a grant amounts to root on its host, so that only an admin can change its apps.
    pub needs_admin: bool,
    pub template: Option<TemplateOrigin>,
    /// The current or the last one.
    pub deploy: Option<ProjectDeploy>,
    pub quota: Quota,
    pub used: QuotaUse,
    /// What it may reach besides the internet, its links and the balancers. Null: all that its hosts reach.
    #[serde(default)]
    pub network: Option<BTreeSet<Destination>>,
    /// Whether it, its apps and their data cannot be deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub locked: bool,
    #[serde(default)]
    pub compose: ComposeSettings,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectService {
    pub name: String,
    pub app: AppName,
    /// Whether it is a service of the project's compose file or template, also one that has never run.
    #[serde(default)]
    pub composed: bool,
    /// Its image, or what it is built from.
    pub image: Option<String>,
    pub live: Option<ReleaseNumber>,
    pub ready: u32,
    pub wanted: u32,
    /// It is a job that has ended with code 0.
    pub completed: bool,
    /// None unless it serves HTTP.
    pub url: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectDeploy {
    pub id: u64,
    pub state: ProjectDeployState,
    /// Unix milliseconds.
    pub started_at: u64,
    pub steps: Vec<Step>,
}

/// What a deploy does for one service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Step {
    pub service: String,
    pub app: AppName,
    pub state: StepState,
    pub build: Option<BuildId>,
    pub deployment: Option<DeploymentId>,
    /// Why it has failed, or what it waits for.
    pub reason: Option<String>,
}

/// What a deploy changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectPlan {
    pub project: ProjectName,
    /// Whether it has services already.
    pub is_update: bool,
    pub services: Vec<PlannedService>,
    /// What is ignored, or works differently than in Docker Compose.
    pub notes: Vec<String>,
    /// The commands with which an admin grants what is missing. Only a dry run succeeds without that.
    pub missing_grants: Vec<String>,
    /// The id of the deploy; none after a dry run.
    pub deploy: Option<u64>,
    /// Of a template: its content.
    pub template_digest: Option<Digest>,
    /// Of a template: the service that `replicated_postgres` would replace.
    pub replaceable_postgres: Option<String>,
    /// The operation that it has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<pontoon_model::OperationId>,
    /// The compose file; none for a template.
    #[serde(default)]
    pub file: Option<String>,
    /// The other compose files beside it, if the request has named none.
    #[serde(default)]
    pub other_files: Vec<String>,
    /// One of those suits as well. Only a dry run succeeds without naming one.
    #[serde(default)]
    pub is_ambiguous: bool,
    /// The variables that had no value. Only a dry run succeeds if one is `missing` or `required`.
    #[serde(default)]
    pub values: Vec<PlannedValue>,
    /// What the project keeps of the chosen and proposed addresses.
    #[serde(default)]
    pub addresses: AddressChoices,
}

impl ProjectPlan {
    /// For people: a label and a text for each address, volume and kind of value. It has no secret.
    pub fn outline(&self) -> Vec<(&'static str, String)> {
        let mut rows = Vec::new();
        for PlannedService { name, url, other_urls, access, .. } in &self.services {
            let urls = Vec::from_iter(url.iter().chain(other_urls).cloned());
            let access = access.as_ref().map(|access| format!(" ({access})")).unwrap_or_default();
            rows.extend(url.is_some().then(|| ("public", format!("{name} at {}{access}", urls.join(", ")))));
        }
        for PlannedService { name, volumes, .. } in self.services.iter().filter(|one| !one.volumes.is_empty()) {
            rows.push(("volumes", format!("{name}: {}", volumes.join(", "))));
        }
        rows.extend(self.value_rows());
        rows
    }

    /// That part of [`Self::outline`].
    pub fn value_rows(&self) -> Vec<(&'static str, String)> {
        let of = |source: ValueSource| self.values.iter().filter(move |value| value.source == source);
        let names = |source| Some(Vec::from_iter(of(source).map(|value| &*value.name)).join(", "));
        let listed = |source| names(source).filter(|names| !names.is_empty());
        let example = of(ValueSource::Example).next().map_or("", |value| &value.detail);
        let mut rows = Vec::from_iter(listed(ValueSource::Generated).map(|names| ("generated", names)));
        rows.extend(of(ValueSource::Address).map(|value| ("variable", format!("{}={}", value.name, value.detail))));
        rows.extend(
            of(ValueSource::Connection).map(|one| ("variable", format!("{} leads to {}", one.name, one.detail))),
        );
        rows.extend(listed(ValueSource::Example).map(|names| ("variables", format!("as in {example}: {names}"))));
        rows.extend(listed(ValueSource::Empty).map(|names| ("optional", format!("left without a value: {names}"))));
        let missing = self.values.iter().filter(|value| value.is_missing());
        rows.extend(missing.map(|value| ("missing", format!("{}: {}", value.name, value.detail))));
        rows
    }

    /// `None` if no value is missing.
    pub fn how_to_store(project: &ProjectName, values: &[PlannedValue]) -> Option<String> {
        let missing = Vec::from_iter(values.iter().filter(|value| value.is_missing()));
        let pairs = String::from_iter(missing.iter().map(|value| format!(" {}=VALUE", value.name)));
        let has_optional = missing.iter().any(|value| value.may_be_empty());
        let rest = if has_optional { "; leave out the VALUE of one that the app can do without" } else { "" };
        (!missing.is_empty()).then(|| format!("Store them with `pontoon project env set {project}{pairs}`{rest}"))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedValue {
    pub name: String,
    pub source: ValueSource,
    /// The address, the database's service, the name of the example, or why it is needed. Never a secret.
    pub detail: String,
}

impl PlannedValue {
    pub fn is_missing(&self) -> bool {
        self.source == ValueSource::Required || self.may_be_empty()
    }

    /// Of a missing one.
    pub fn may_be_empty(&self) -> bool {
        self.source == ValueSource::Missing
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedService {
    pub name: String,
    pub app: AppName,
    /// For people; empty if it stays as it is. It never has the value of a variable.
    pub changes: Vec<String>,
    pub url: Option<String>,
    /// Of its other host names, paths and ports.
    #[serde(default)]
    pub other_urls: Vec<String>,
    /// For people: whom its labels let in; none if they let in all.
    #[serde(default)]
    pub access: Option<String>,
    /// It gets no address, but seems to serve HTTP.
    #[serde(default)]
    pub may_be_public: bool,
    /// For people: each name with its path.
    #[serde(default)]
    pub volumes: Vec<String>,
}

impl PlannedService {
    pub fn unchanged(name: &str, app: &AppName) -> Self {
        let (changes, url, other_urls, access, may_be_public, volumes) = Default::default();
        Self { name: name.to_owned(), app: app.clone(), changes, url, other_urls, access, may_be_public, volumes }
    }
}

/// Asks for the plan of a compose file in a repository.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InspectGitProject {
    /// Its `manifest` names the compose file. Without that, the answer is 404 unless the repository is meant to be
    /// deployed with one.
    pub repository: crate::git_sync::ConnectGit,
    /// Values that the project is going to get.
    #[serde(default)]
    pub set: BTreeMap<String, String>,
    #[serde(default)]
    pub addresses: AddressChoices,
}

/// Creates the project if it does not exist, which needs `admin`, as do grants.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeProject {
    /// Variables for the next deploy.
    pub set: BTreeMap<String, String>,
    pub unset: Vec<String>,
    /// By service: added to its grant.
    pub grant: BTreeMap<String, Grant>,
    /// The services that lose their grants, and stop if they use them.
    pub revoke: BTreeSet<String>,
    /// For the next deploy: added to those that the project keeps.
    #[serde(skip_serializing_if = "AddressChoices::is_empty")]
    pub addresses: AddressChoices,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutTemplateSource {
    /// Of Coolify's `service-templates-latest.json`, or of Dokploy's `meta.json` or its folder.
    pub url: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TemplateSource {
    pub name: String,
    pub url: String,
    /// It is listed only until an admin adds a source.
    #[serde(default)]
    pub default: bool,
}

impl TemplateSource {
    /// Names and URLs.
    pub const PUBLIC: [(&str, &str); 2] = [
        ("coolify", "https://cdn.coollabs.io/coolify/service-templates-latest.json"),
        ("dokploy", "https://templates.dokploy.com"),
    ];
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FoundTemplates {
    pub templates: Vec<Template>,
    /// Why sources could not be read.
    pub errors: Vec<String>,
}

/// As its catalogue describes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Template {
    pub source: String,
    pub name: String,
    pub description: String,
    pub tags: Vec<String>,
    pub documentation: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TemplateDetails {
    pub template: Template,
    /// Its compose file.
    pub compose: String,
    pub inputs: Vec<TemplateInput>,
}

/// A variable that can be set when a template is deployed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TemplateInput {
    pub name: String,
    pub required: bool,
    /// Its value is random unless it is set.
    pub generated: bool,
    pub default: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeployTemplate {
    pub source: String,
    pub template: String,
    /// Values of its variables. They are kept for later deploys.
    #[serde(default)]
    pub set: BTreeMap<String, String>,
    /// Host names instead of the default ones, by service; with the key `""` for the first service that has one. They are kept, too.
    #[serde(default)]
    pub domains: BTreeMap<String, String>,
    /// Replaces its PostgreSQL with a replicated service. Only for a new project.
    #[serde(default)]
    pub replicated_postgres: bool,
    /// `template_digest` of a dry run: the deploy is refused if the template has changed since.
    #[serde(default)]
    pub digest: Option<Digest>,
    #[serde(default)]
    pub dry_run: bool,
    /// Deploys all services, with the newest images that their tags name.
    #[serde(default)]
    pub pull: bool,
}

/// What counts towards a quota.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QuotaUse {
    pub apps: u32,
    pub servos: u32,
    /// In bytes.
    pub memory: u64,
    /// In bytes; only measured while there is a quota for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NamedProject {
    pub project: ProjectName,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveApp {
    pub project: ProjectName,
    /// Takes the shared variables and links of its project along. Without it, an app that has any is refused, except one of `default`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProjectNetwork {
    pub allowed: BTreeSet<Destination>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectChanged {
    #[serde(flatten)]
    pub changed: crate::changed::Changed,
    /// The apps that restart because of it.
    #[serde(default)]
    pub restarted: BTreeMap<AppName, DeploymentId>,
    /// The apps that keep values of their own, with the names of these variables.
    #[serde(default)]
    pub overridden: BTreeMap<AppName, Vec<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectMember {
    pub user: Email,
    pub role: Role,
    /// The role comes from a group at the identity provider.
    pub by_group: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetMember {
    pub role: Role,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CloneProject {
    pub to: ProjectName,
    /// Its databases are forks, instead of empty.
    #[serde(default)]
    pub with_data: bool,
    /// Answers at once, instead of when the operation has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub detach: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClonedProject {
    /// The new names, by the old ones. They have no release yet.
    pub apps: BTreeMap<AppName, AppName>,
    pub databases: BTreeMap<AppName, AppName>,
    /// What was not copied, in sentences.
    pub notes: Vec<String>,
    /// The operation that it has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<pontoon_model::OperationId>,
}

/// What `project clone` and `apply --project` call an app of the project `of` in its copy `to`.
pub fn name_in_copy(app: &AppName, of: &ProjectName, to: &ProjectName) -> Result<AppName, String> {
    let rest = app.as_str().strip_prefix(of.as_str()).filter(|rest| rest.is_empty() || rest.starts_with('-'));
    let name = rest.map_or_else(|| format!("{to}-{app}"), |rest| format!("{to}{rest}"));
    name.parse().map_err(|error| format!("{error}; choose a shorter name for the project"))
}
