//! The real handlers and pages in front of a simulated cluster.

use std::time::Duration;

use axum::body::Body;
use http::{Request, StatusCode};
use pontoon_api::apps::findings::{Finding, Findings};
use pontoon_api::problems::Problem;
use pontoon_api::{Offer, Status, call};
use pontoon_core::command::*;
use pontoon_core::operations::steps::{self, NewService};
use pontoon_core::{Command, State, level};
use pontoon_model::*;
use pontoon_simulator::cluster::programs::{Program, volume};
use pontoon_simulator::cluster::{Cluster, HOSTS, person, services};
use pontoon_simulator::oracles;

use crate::fixture::{Fixture, TOKEN, from_json, parsed};
use crate::latest_gaps::Resolved;
use crate::machines::problems::controllers::tests::row;
use crate::observability::outages;
use crate::observability::problems::MachineReports;
use crate::rest::state_copy::StateCopy;

pub(super) struct Scene {
    pub(super) sim: Cluster,
    pub(super) api: Fixture,
    copy: StateCopy,
    /// What a task of the leader that is not simulated does about the action.
    pub(super) after_action: fn(&mut Self),
    /// The other actions lead to a choice of the same kind.
    pub(super) is_ended_only_by_first_action: bool,
}

pub(super) fn shop() -> AppName {
    parsed("shop")
}

pub(super) fn db() -> AppName {
    parsed("db")
}

impl Scene {
    pub(super) async fn start() -> Self {
        let (sim, copy) = (Cluster::default(), StateCopy::of(State::default()));
        let api = Fixture::around(&copy).await;
        let mut scene = Self { sim, api, copy, after_action: |_| (), is_ended_only_by_first_action: false };
        scene.start_anew_at(level::NEWEST);
        scene
    }

    pub(super) fn start_anew_at(&mut self, level: u32) {
        self.sim = Cluster::new(level);
        // Ahead of the clock of the handlers, which then go by the time of the state.
        self.sim.now = Timestamp(pontoon_kit::clock::unix_millis()).plus(Duration::from_hours(1));
        self.add_token(TOKEN, "admin");
    }

    pub(super) fn add_token(&mut self, token: &str, scope: &str) {
        let (hash, scopes) = (Digest::of(token.as_bytes()), [parsed(scope)].into());
        self.apply(CreateApiToken { hash, name: scope.into(), scopes, ttl: None });
    }

    #[track_caller]
    pub(super) fn apply(&mut self, command: impl Into<Command>) {
        self.sim.apply(command).unwrap();
    }

    /// Applies it, and lets the cluster come to rest.
    #[track_caller]
    pub(super) fn run(&mut self, command: impl Into<Command>) {
        self.apply(command);
        self.sim.settle();
    }

    pub(super) fn wait(&mut self, time: Duration) {
        self.sim.now = self.sim.now.plus(time);
        self.sim.settle();
    }

    pub(super) fn deploy(&mut self) {
        self.deploy_with(|_| ());
    }

    pub(super) fn deploy_with_volume(&mut self) {
        self.deploy_with(|settings| {
            (settings.volumes, settings.in_place) = ([volume("data", "/data")].into(), Some(true))
        });
    }

    pub(super) fn deploy_with(&mut self, change: fn(&mut ReleaseSettings)) {
        self.apply(CreateApp { name: shop() });
        let mut build = self.sim.programs.source(&shop(), Program::default(), &["web"]);
        change(&mut build.settings);
        self.run(build);
    }

    /// Attached to `shop`, which writes to it.
    pub(super) fn create_database(&mut self) {
        self.deploy();
        let mut commands = vec![CreateApp { name: db() }.into()];
        commands.extend(services::set_up(&mut self.sim, &db(), ServiceSettings::POSTGRES, None));
        let links = [("db".to_owned(), Link { variable: Some("DATABASE_URL".into()), ..Link::to(db()) })].into();
        let attach = Some(operations::Step::Link { app: shop(), links, replace: true, stage: false });
        let new = NewService { attach, ..NewService::default() };
        let plan = steps::create_service(&db(), ProjectName::of_other_apps(), new, person());
        self.run(StartOperation { plan, commands: Some(commands) });
    }

    pub(super) fn run_task(&mut self, app: &AppName, action: VolumeAction) {
        let plan = steps::volume_task(&self.sim.state, app, action.clone(), person());
        self.run(StartOperation { plan, commands: Some(vec![StartVolumeTask::new(app.clone(), action).into()]) });
    }

    pub(super) fn scale(&mut self, count: u32) {
        let (app, process) = (shop(), ProcessName::web());
        self.run(SetScale { app, process, anywhere: Some(count), in_site: None, memory: None, cpu: None });
    }

    pub(super) fn servos(&self) -> Vec<ServoSpec> {
        self.sim.containers().map(|(_, spec)| spec.clone()).filter(|spec| spec.app == shop()).collect()
    }

    pub(super) fn host_of(&self, app: &AppName) -> HostName {
        self.sim.state.volumes_of(app).unwrap().host.clone()
    }

    pub(super) fn lose_host_of(&mut self, app: &AppName) {
        self.sim.agents.remove(&self.host_of(app)).unwrap();
        self.sim.settle();
    }

    /// Gives the handlers the cluster as it is now.
    pub(super) fn publish(&mut self) {
        // It is refused, but moves the state's time.
        self.sim.apply(RemoveWebhook { name: "none".into() }).unwrap_err();
        self.copy.set(self.sim.state.clone());
    }

    /// With the gaps that it would have with a controller in each site.
    pub(super) async fn problems(&mut self) -> Vec<Problem> {
        self.publish();
        let mut problems = from_json::<Status>(self.api.run(call::show_status()).await.1).problem_details;
        let controllers = HOSTS.iter().map(|name| row(name, name, "voter")).collect();
        let reports = MachineReports { controllers, ..MachineReports::default() };
        problems
            .extend(outages::problems::find(&self.sim.state, &reports, &Resolved::default(), self.sim.now).unwrap());
        problems
    }

    pub(super) async fn findings(&mut self) -> Vec<Finding> {
        self.publish();
        from_json::<Findings>(self.api.run(call::show_findings(&shop())).await.1).findings
    }

    pub(super) async fn page(&mut self, token: &str, path: &str) -> String {
        self.publish();
        let request = Request::get(path).header("cookie", format!("pontoon_session={token}"));
        let (status, page) = self.api.send(request.body(Body::empty()).unwrap()).await;
        let page = String::from_utf8(page.into()).unwrap();
        assert_eq!(status, StatusCode::OK, "{path}: {page}");
        page
    }

    /// Opens its review, and confirms that with the suggested value.
    pub(super) async fn take(&mut self, offer: &Offer) {
        let action = serde_json::to_string(&offer.action).unwrap();
        let encode =
            |pairs: &[(&str, &str)]| form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish();
        let review = self.page(TOKEN, &format!("/action?{}", encode(&[("action", &action)]))).await;
        assert!(!offer.effect.is_empty() && review.contains(&offer.title), "{offer:?}");

        let value = offer.input.as_ref().and_then(|input| input.suggestion.as_deref()).unwrap_or_default();
        let name = offer.action.app().map_or("", AppName::as_str);
        let form = encode(&[("action", &action), ("value", value), ("typed_name", name)]);
        let request = Request::post("/action").header("cookie", format!("pontoon_session={TOKEN}"));
        let (status, page) =
            self.api.send(request.header("sec-fetch-site", "same-origin").body(form.into()).unwrap()).await;
        assert_eq!(status, StatusCode::SEE_OTHER, "{}: {}", offer.command, String::from_utf8_lossy(&page));
        self.sim.tell(&offer.command);
        self.carry_out();
    }

    /// Lets the cluster do what the handlers have proposed, and checks that nothing is lost.
    pub(super) fn carry_out(&mut self) {
        for command in self.copy.take_proposed() {
            if !matches!(command, Command::ActAs(_)) {
                self.apply(command);
            }
        }
        (self.after_action)(self);
        self.sim.settle();
        oracles::after_step(&mut self.sim);
        assert_eq!(self.sim.findings.broken, [].into(), "{}", self.sim.story.join("\n"));
    }

    /// Forgets the commands of requests that were refused.
    pub(super) fn forget_proposed(&self) {
        self.copy.take_proposed();
    }
}
