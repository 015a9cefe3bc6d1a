//! One-off servos. They are placed at once, not by the planner, so that the user learns immediately if there is no room.

use std::sync::Arc;

use pontoon_model::accounts::Email;
use pontoon_model::{App, AppName, Desired, Live, MemoryBytes, ProcessName, ReleaseNumber, Servo, ServoId, Size};

use super::commands::{EndOneOff, RestartServo};
use super::lifecycle::nothing_live;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::placement::{self, RunsOn, Want, lending};
use crate::state::State;

/// In bytes; the command is stored in the replicated state.
const MAX_COMMAND: usize = 8 * 1024;
/// A dump's client holds one row at a time, so it does not need all the memory of a large database.
const MAX_SERVICE_ONE_OFF: MemoryBytes = MemoryBytes::mib(1024);

impl State {
    /// Runs a command in a new servo of `release`, or of the live one.
    pub(crate) fn run_one_off(&mut self, app: &AppName, release: Option<ReleaseNumber>, command: &str) -> Outcome {
        let app = self.app_or_reject(app)?;
        if command.trim().is_empty() || command.len() > MAX_COMMAND || command.contains('\0') {
            return Err(Rejected::invalid(format!("the command must be 1 to {MAX_COMMAND} bytes without NUL")));
        }
        let release = release.map(|release| self.running_release(&app, release)).transpose()?;
        let servo = self.place_one_off(&app, release, &ProcessName::run(), command)?;
        self.set_one_off_author(servo, self.author());
        Ok(Reply::Servo(servo))
    }

    pub(super) fn set_one_off_author(&mut self, id: ServoId, author: Option<Email>) {
        if let Some((servo, author)) = self.servo(id).cloned().zip(author) {
            self.put_servo(Servo { author: Some(author.into()), ..Servo::clone(&servo) });
        }
    }

    /// Stops the one-offs of people who are no longer developers of their apps.
    pub(crate) fn stop_unauthorized_one_offs(&mut self) {
        let is_unauthorized = |servo: &&Arc<Servo>| {
            servo.desired.is_run() && servo.author.as_ref().is_some_and(|author| !self.may_develop(author, &servo.app))
        };
        for servo in Vec::from_iter(self.servos().filter(is_unauthorized).cloned()) {
            self.put_servo(Servo { desired: Desired::Stop, ..Servo::clone(&servo) });
        }
    }

    /// The live release or a side release, with its deployment.
    fn running_release(&self, app: &App, release: ReleaseNumber) -> Result<Live, Rejected> {
        let beside = self.edge.beside_of(&app.name).iter().find(|beside| beside.release() == Some(release));
        let beside = beside.and_then(|beside| Some(Live { release, deployment: beside.deployment()? }));
        app.live.filter(|live| live.release == release).or(beside).ok_or_else(|| {
            Rejected::conflict(format!(
                "{release} of {} does not run; start it with `pontoon preview start {release}`",
                app.name
            ))
        })
    }

    /// Runs a command in a new servo of `release`, or of the live one.
    pub(super) fn place_one_off(
        &mut self,
        app: &App,
        release: Option<Live>,
        process: &ProcessName,
        command: &str,
    ) -> Result<ServoId, Rejected> {
        self.check_limits(app, 1)?;
        if self.adoption_of(&app.name).is_some() {
            return Err(Rejected::conflict(format!(
                "the command cannot run now: the files that {0} has written are moving into a volume. Try again when \
                 `pontoon volume show --app {0}` shows that this has ended",
                app.name
            )));
        }
        let runs = release.or(app.live).ok_or_else(|| nothing_live(&app.name))?;
        let size = self.one_off_size(app);
        let release = self.release(&app.name, runs.release).cloned();
        let runs_on = release.as_deref().map_or(RunsOn::Any, RunsOn::Release);
        let want = Want { app: &app.name, process, deployment: runs.deployment, size, site: None, runs_on };
        let host = placement::choose(self, &want)
            .or_else(|no_fit| lending::lender(self, &want).ok_or(no_fit))
            .map_err(|no_fit| {
                let remedy = ". Wait for other one-offs to end, or free some memory with `pontoon scale`";
                let remedy = if no_fit.is_for_memory() { remedy } else { "" };
                Rejected::conflict(format!("the command cannot run now: {no_fit}{remedy}"))
            })?;
        Ok(self.add_servo(&want, &host, runs.release, Some(command.into())))
    }

    /// That of `web`. A service has none, and its one-offs grow with its server.
    fn one_off_size(&self, app: &App) -> Size {
        let is_service = self.service(&app.name).is_some() && !self.predates_service_one_offs();
        let server = self.live_release(&app.name).and_then(|release| release.main_process()).filter(|_| is_service);
        let default = Size::default();
        match (app.scale.get(&ProcessName::web()), server) {
            (Some(web), _) => web.size,
            (None, Some(server)) if self.is_loading_keys(&app.name) => {
                Size { memory: app.scale_of(server).size.memory.max(default.memory), ..default }
            }
            (None, Some(server)) => {
                Size { memory: app.scale_of(server).size.memory.clamp(default.memory, MAX_SERVICE_ONE_OFF), ..default }
            }
            (None, None) => default,
        }
    }

    fn servo_or_reject(&self, app: &App, id: ServoId) -> Result<Arc<Servo>, Rejected> {
        let servo = self.servo(id).filter(|servo| servo.app == app.name).cloned();
        servo.ok_or_else(|| Rejected::not_found(format!("{} has no servo {id}; `pontoon ps` shows them", app.name)))
    }

    /// Removes a servo from the routes. The planner places another one, and stops this one when its requests have ended.
    pub(crate) fn restart_servo(&mut self, command: &RestartServo) -> Outcome {
        let RestartServo { app, servo: id } = command;
        let app = self.app_or_reject(app)?;
        let servo = self.servo_or_reject(&app, *id)?;
        if servo.one_off.is_some() {
            return Err(Rejected::conflict(format!(
                "{id} is a one-off, which runs only once; use `pontoon run` again"
            )));
        }
        if servo.desired.is_run() {
            self.drain_servo(*id, servo.version);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn end_one_off(&mut self, command: &EndOneOff) -> Outcome {
        let app = self.app_or_reject(&command.app)?;
        let servo = self.servo_or_reject(&app, command.servo)?;
        if servo.one_off.is_none() {
            return Err(Rejected::conflict(format!(
                "{} is not a one-off, and another servo would replace it; use `pontoon scale` or `pontoon restart`",
                servo.id
            )));
        }
        if servo.desired.is_run() {
            self.put_servo(Servo { desired: Desired::Stop, ..Servo::clone(&servo) });
        }
        Ok(Reply::Done)
    }
}
