//! Applies commands to the state. This is deterministic, never fails halfway, and applies or rejects a command as a whole.

mod guard;
mod ops;

use pontoon_model::{AppName, TokenId};

use crate::apps::commands::{Rollback, RollbackFiles, RunInRelease};
use crate::command::Command;
use crate::data::commands::AskBackup;
use crate::entry::{Entry, KeyedCommand};
use crate::level;
use crate::operations::commands::StepCommand;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::{KeyStatus, State};

impl State {
    /// Applies the commands of one log entry in order and returns their outcomes. `index` is the entry's Raft index.
    pub fn apply(&mut self, index: u64, entry: &Entry) -> Vec<Outcome> {
        self.header.index = index;
        self.header.time = self.header.time.max(entry.time);
        self.touched.clear();
        self.answers.expire(self.header.time);
        let mut senders = std::iter::repeat_n(TokenId::default(), 0);
        let mut revision = None;
        let apply = |stamped: &KeyedCommand| {
            let expected = revision.take_if(|_| !matches!(stamped.command, Command::ActAs(_)));
            let allowed = self.act_as(senders.next(), stamped).and_then(|()| self.check_revision(expected, stamped));
            let outcome = allowed.and_then(|()| self.apply_stamped(stamped));
            self.actor = None;
            match &stamped.command {
                Command::ActAs(next) => senders = std::iter::repeat_n(next.token, next.commands),
                Command::IfUnchanged(next) => revision = Some(next.revision),
                _ => {}
            }
            outcome
        };
        entry.commands.iter().map(apply).collect()
    }

    /// A request that began before its sender was removed, such as a long upload, changes nothing afterwards.
    fn act_as(&mut self, token: Option<TokenId>, stamped: &KeyedCommand) -> Result<(), Rejected> {
        let Some(id) = token.filter(|_| !self.has_answered(stamped.key)) else { return Ok(()) };
        let token = self.api_tokens.get(&id);
        self.actor = token.ok_or_else(|| Rejected::invalid("your session has ended; sign in again"))?.owner.clone();
        Ok(())
    }

    /// Records the index of an entry without commands (Raft's own entries).
    pub fn skip(&mut self, index: u64) {
        self.touched.clear();
        self.header.index = index;
    }

    fn apply_stamped(&mut self, stamped: &KeyedCommand) -> Outcome {
        let KeyedCommand { key, command } = stamped;
        // The leader's runs of a job are identified by their planned time, but a client's retry has a new one.
        let is_requested_run =
            matches!(command, Command::RunJob(_)) && key.birth().is_none() && !self.predates_scoped_keys();
        if !needs_deduplication(command) && !is_requested_run {
            let outcome = self.apply_command(command);
            return self.readable_by_all(outcome);
        }
        match self.answers.status(*key) {
            KeyStatus::New => {}
            KeyStatus::Answered(outcome) => return outcome,
            KeyStatus::Expired => return Err(Rejected::expired()),
            KeyStatus::Full => return Err(Rejected::no_room()),
        }
        if command.level() > self.header.feature_level {
            return Err(Rejected::needs_level(command.level()));
        }
        let outcome = self.check_exclusive(command).and_then(|()| self.apply_within_rules(command));
        let outcome = self.readable_by_all(outcome);
        if let Some(app) = may_start_volume_task(command) {
            self.record_volume_task(app);
        }
        self.answers.remember(*key, self.header.index, self.header.time, &outcome);
        outcome
    }

    /// A refusal is stored, and sent to the controller that has asked, which may be of the previous version.
    fn readable_by_all(&self, outcome: Outcome) -> Outcome {
        if self.feature_level() >= level::ACTIONS {
            return outcome;
        }
        outcome.map_err(|rejected| Rejected { actions: Vec::new(), ..rejected })
    }

    /// The steps of an operation do not come this way: it has had their data to itself since its start.
    fn check_exclusive(&self, command: &Command) -> Result<(), Rejected> {
        if self.predates_step_results() {
            return Ok(());
        }
        match command {
            Command::StartOperation(start) => self.check_data_is_free(&start.plan),
            Command::StartVolumeTask(task) => self.check_task_is_free(&task.app, &task.action),
            Command::Protect(command) => self.check_task_is_free(&command.owner, &pontoon_model::VolumeAction::Mirror),
            _ => Ok(()),
        }
    }

    pub(crate) fn apply_step_command(&mut self, command: &StepCommand) -> Outcome {
        self.apply_command(&command.clone().into_command())
    }

    fn apply_command(&mut self, command: &Command) -> Outcome {
        let before = may_change_visitors(command).then(|| self.dashboard_entry());
        let change = |state: &mut Self| match changes_settings_of(command) {
            Some(app) => state.with_undo(app, |state| state.dispatch(command)),
            None => state.dispatch(command),
        };
        let outcome = self.with_former_quotas(command, change);
        if before.is_some_and(|before| before != self.dashboard_entry()) {
            self.change_edge(|_| ());
        }
        if outcome.is_ok() && may_take_roles(command) && !self.predates_walls() {
            self.stop_unauthorized_one_offs();
            // Links may be paused now.
            self.touch_plan();
        }
        outcome
    }

    fn dispatch(&mut self, command: &Command) -> Outcome {
        match command {
            Command::CreateApp(command) => self.create_app(command),
            Command::DestroyApp(command) => self.delete_app(&command.name),
            Command::Undelete(command) => self.as_a_whole(|state| state.undelete(command).map(drop)),
            Command::Purge(command) => self.as_a_whole(|state| state.purge(command)),
            Command::DismissFinding(command) => self.dismiss_finding(command),
            Command::ProtectApp(command) => self.protect_app(command),
            Command::RenewBaseImage(command) => self.renew_base_image(command),
            Command::DeployImage(command) => self.deploy_image(command),
            Command::StoreSettings(command) => self.store_settings(command),
            Command::SetImageUpdates(command) => self.set_image_updates(command),
            Command::SetMaintenance(command) => self.set_maintenance(command),
            Command::SetScale(command) => self.set_scale(command),
            Command::ChangeEnv(command) => self.change_env(command),
            Command::PutWebhook(command) => self.put_webhook(command),
            Command::RemoveWebhook(command) => self.remove_webhook(command),
            Command::NoteDelivery(command) => self.note_delivery(command),
            Command::Announce(command) => self.announce(command),
            Command::SetBackups(command) => self.set_backups(command),
            Command::AskBackup(AskBackup {}) => self.ask_backup(),
            Command::NoteBackup(command) => self.note_backup(command),
            Command::NoteLatestBackup(command) => self.note_latest_backup(command),
            Command::NoteStoredState(command) => self.note_stored_state(command),
            Command::NoteKeptBackups(command) => self.note_kept_backups(command),
            Command::TakeOverBackups(_) => self.take_over_backups(),
            Command::ConfirmRecoveryKit(_) => self.confirm_recovery_kit(),
            Command::NoteFence(command) => self.note_fence(command),
            Command::RaiseSerial(command) => self.raise_serial(command),
            Command::NoteNewerPlace(command) => self.note_newer_place(command),
            Command::NoteCopy(command) => self.note_copy(command),
            Command::NoteOlderFolders(command) => self.note_older_folders(command),
            Command::KeepOlderVolumes(command) => self.keep_older_volumes(command),
            Command::NoteLosses(command) => self.note_host_losses(command),
            Command::NoteWrittenFiles(command) => self.note_written_files(command),
            Command::AskTargetCheck(_) => self.ask_target_check(),
            Command::NoteTargetCheck(command) => self.note_target_check(command),
            Command::PutLogDrain(command) => self.put_log_drain(command),
            Command::RemoveLogDrain(command) => self.remove_log_drain(command),
            Command::NoteLogDrain(command) => self.note_log_drain(command),
            Command::SetAutoscale(command) => self.set_autoscale(command),
            Command::ReportMetric(command) => self.report_metric(command),
            Command::ScaleByRules(command) => self.scale_by_rules(command),
            Command::PutPool(command) => self.put_pool(command),
            Command::RemovePool(command) => self.remove_pool(command),
            Command::ChangePool(command) => self.change_pool(command),
            Command::RemoveVolume(command) => self.delete_volume(command),
            Command::PlaceVolumes(command) => self.place_volumes(command),
            Command::StartVolumeTask(command) => self.start_volume_task(command),
            Command::AdvanceVolumeTask(command) => self.advance_volume_task(command),
            Command::AdvanceWalArchive(command) => self.advance_wal_archive(command),
            Command::AdvanceReplica(command) => self.advance_replica(command),
            Command::BeginImport(command) => self.begin_import(command),
            Command::NoteCollations(command) => self.note_collations(command),
            Command::NoteDamaged(command) => self.note_damaged(command),
            Command::PruneVolumes(command) => self.delete_files(command),
            Command::ForgetLeftover(command) => self.forget_leftover(command),
            Command::ChangeLinks(command) => self.change_links(command),
            Command::SetReplicated(command) => self.set_replicated(command),
            Command::ForcePrimary(command) => self.force_primary(command),
            Command::SetVolumeReplica(command) => self.set_volume_replica(command),
            Command::SetSecondCopies(command) => self.set_second_copies(command),
            Command::NoteSites(command) => self.note_sites(command),
            Command::Protect(command) => self.protect(command),
            Command::ReportMembers(command) => self.report_members(command),
            Command::DeployProject(command) => self.as_a_whole(|state| state.deploy_project(command)),
            Command::CancelProjectDeploy(command) => self.cancel_project_deploy(command),
            Command::ChangeProject(command) => self.as_a_whole(|state| state.change_project_settings(command)),
            Command::DestroyProject(command) => self.as_a_whole(|state| state.delete_project(command)),
            Command::SetTemplateSource(command) => self.set_template_source(command),
            Command::PromoteRelease(command) => self.promote_release(command),
            Command::ChangeGit(command) => self.as_a_whole(|state| state.change_git(command)),
            Command::NoteGit(command) => self.as_a_whole(|state| state.note_git(command)),
            Command::ActAs(_) | Command::IfUnchanged(_) => Ok(Reply::Done),
            Command::SetJob(command) => self.set_job(command),
            Command::ChangeUser(command) => self.as_a_whole(|state| state.change_user(command)),
            Command::SignIn(command) => self.as_a_whole(|state| state.begin_session(command)),
            Command::ChangeSignIn(command) => self.as_a_whole(|state| state.change_sign_in(&command.change)),
            Command::CreateProject(command) => self.as_a_whole(|state| state.create_project(command)),
            Command::SetQuota(command) => self.as_a_whole(|state| state.set_quota(command)),
            Command::SetProjectNetwork(command) => self.set_project_network(command),
            Command::NoteDiskUse(command) => self.note_disk_use(command),
            Command::NoteUpload(command) => self.note_upload(command),
            Command::AddToProject(command) => self.as_a_whole(|state| state.add_to_project(command)),
            Command::StartOperation(command) => self.start_operation(command),
            Command::AdvanceOperation(command) => self.advance_operation(command),
            Command::CancelOperation(command) => self.cancel_operation(command),
            Command::NoteDrill(command) => self.note_drill(command),
            Command::StageEnv(command) => self.stage_env(command),
            Command::BuildSource(command) => self.build_source(command),
            Command::StartBuild(command) => self.build_source(&command.clone().into()),
            Command::Rollback(Rollback { app, to }) => self.roll_back(app, *to, false),
            Command::Restart(command) => self.restart(command),
            Command::RunOneOff(command) => self.run_one_off(&command.app, None, &command.command),
            Command::RunInRelease(RunInRelease { app, release, command }) => {
                self.run_one_off(app, Some(*release), command)
            }
            Command::EndOneOff(command) => self.end_one_off(command),
            Command::RegisterHost(command) => self.register_host(command),
            Command::ReportServos(command) => self.report_servos(command),
            Command::ReportBuild(command) => self.end_build(&command.clone().into()),
            Command::RegisterBalancer(command) => self.register_balancer(command),
            Command::RegisterController(command) => self.register_controller(command),
            Command::RemoveController(command) => self.forget_controller(command),
            Command::ChangeSettings(command) => self.change_settings(command),
            Command::SetTiming(command) => self.set_timing(command),
            Command::ChangeLabels(command) => self.change_labels(command),
            Command::FoundTrust(command) => self.found_trust(command),
            Command::CreateJoinToken(command) => self.create_join_token(command),
            Command::RevokeJoinToken(command) => self.revoke_join_token(command),
            Command::AdmitMachine(command) => self.admit_machine(command),
            Command::NoteCertificate(command) => self.note_certificate(command),
            Command::RevokeMachine(command) => self.revoke_machine(command),
            Command::RotateAuthority(command) => self.rotate_authority(command),
            Command::RetireAuthority(command) => self.retire_authority(command),
            Command::AdoptSealingKey(command) => self.adopt_sealing_key(command),
            Command::RetireSealingKey(command) => self.retire_sealing_key(command),
            Command::Reseal(command) => self.reseal(command),
            Command::CreateApiToken(command) => self.create_api_token(command, None),
            Command::AdoptApiToken(command) => self.adopt_api_token(command),
            Command::RevokeApiToken(command) => self.revoke_api_token(command),
            Command::NoteTokenUse(command) => self.note_token_use(command),
            Command::AddDomain(command) => self.add_domain(command),
            Command::RemoveDomain(command) => self.remove_domain(command),
            Command::MoveDomain(command) => self.as_a_whole(|state| state.move_domain(command)),
            Command::AwaitDomain(command) => self.await_domain(command),
            Command::SetTraffic(command) => self.set_traffic(command),
            Command::SetAccess(command) => self.set_access(command),
            Command::PutCertificate(command) => self.put_certificate(command),
            Command::RemoveCertificate(command) => self.remove_certificate(command),
            Command::RotateEdgeKeys(command) => self.rotate_edge_keys(command),
            Command::SetAcme(command) => self.set_acme(command),
            Command::NoteAcmeAccount(command) => self.note_acme_account(command),
            Command::NoteOrder(command) => self.note_order(command),
            Command::SetChallenge(command) => self.set_challenge(command),
            Command::SuggestRenewal(command) => self.suggest_renewal(command),
            Command::NoteHttpsPort(command) => self.note_https_port(command),
            Command::RegisterPeer(command) => self.register_peer(command),
            Command::SetSources(command) => self.set_sources(command),
            Command::SetOpenPorts(command) => self.set_open_ports(command),
            Command::DescribeHost(command) => self.describe_host(command),
            Command::NoteClone(command) => self.note_clone(command),
            Command::NoteDnsFailover(command) => self.note_dns_failover(command),
            Command::ServeZone(command) => self.serve_zone(command),
            Command::NoteZone(command) => self.note_zone(command),
            Command::SetCloudflare(command) => self.set_cloudflare(command),
            Command::LabelHost(command) => self.label_host(command),
            Command::DrainHost(command) => self.drain_host(command),
            Command::EndBuild(command) => self.end_build(command),
            Command::CancelBuild(command) => self.cancel_build(command),
            Command::CancelDeployment(command) => self.cancel_deployment(command),
            Command::NameRelease(command) => self.name_release(command),
            Command::RollbackFiles(RollbackFiles { app, to }) => self.roll_back(app, *to, true),
            Command::RejectSideRelease(command) => self.reject_side_release(command),
            Command::RestartServo(command) => self.restart_servo(command),
            Command::RunJob(command) => self.run_job(command),
            Command::AddPort(command) => self.add_port(command),
            Command::RemovePort(command) => self.remove_port(command),
            Command::SetSideRelease(command) => self.set_beside(command),
            Command::EndSideRelease(command) => self.end_beside(command),
            Command::StartSideBuild(command) => self.build_source(&command.clone().into()),
            Command::RaiseFeatureLevel(command) => self.raise_feature_level(command.to),
            #[cfg(feature = "next-level")]
            Command::NextLevelProbe(command) => self.probe_next_level(command),
            Command::ApplyPlan(command) => {
                let applied = command.ops.iter().filter(|op| self.apply_op(op)).count() as u32;
                Ok(Reply::Planned { applied, dropped: command.ops.len() as u32 - applied })
            }
        }
    }

    /// A copy whose feature level is at least `level`, to try commands on before the real one rises.
    pub fn at_level(&self, level: u32) -> Self {
        let mut trial = self.clone();
        trial.header.feature_level = self.header.feature_level.max(level);
        trial
    }

    /// Raises the level by one only, so that no level is skipped that some member cannot read.
    fn raise_feature_level(&mut self, to: u32) -> Outcome {
        let now = self.header.feature_level;
        if to != now + 1 || to > level::NEWEST {
            return Err(Rejected::conflict(format!("the feature level is {now} and cannot be raised to {to}")));
        }
        if to <= level::OLDEST {
            self.migrate_to(to);
            return Ok(Reply::Done);
        }
        self.put_feature_level(to);
        if to == level::SAFE_DEFAULTS {
            // From now on the edge table has the redirects to HTTPS.
            self.change_edge(|_| ());
            self.mark_running_previews();
            // Apps that exist may need their host or its network.
            self.header.default_network = (self.apps.is_empty() && self.trash.is_empty()).then(Default::default);
        }
        if to == level::SECOND_COPIES && crate::data::protection::has_several_sites(self) {
            self.header.protection.upgraded_at = Some(self.header.time);
        }
        Ok(Reply::Done)
    }

    #[cfg(feature = "next-level")]
    fn probe_next_level(&mut self, command: &crate::command::NextLevelProbe) -> Outcome {
        let mut app = self.app_or_reject(&command.app)?;
        app.note = command.note.clone();
        self.put_app(app);
        Ok(Reply::Done)
    }
}

/// The app whose variables, links, scale or autoscaling rules a command may change.
fn changes_settings_of(command: &Command) -> Option<&AppName> {
    Some(match command {
        Command::ChangeEnv(command) => &command.app,
        Command::StageEnv(command) => &command.app,
        Command::ChangeLinks(command) => &command.app,
        Command::SetScale(command) => &command.app,
        Command::ScaleByRules(command) => &command.app,
        Command::SetAutoscale(command) => &command.app,
        Command::PromoteRelease(command) => &command.app,
        Command::Rollback(command) => &command.app,
        Command::AdvanceVolumeTask(command) => &command.app,
        _ => return None,
    })
}

fn may_start_volume_task(command: &Command) -> Option<&AppName> {
    match command {
        Command::StartVolumeTask(command) => Some(&command.app),
        Command::Protect(command) => Some(&command.owner),
        Command::NoteOlderFolders(command) => Some(&command.app),
        Command::AdvanceWalArchive(command) => Some(&command.app),
        _ => None,
    }
}

/// Whether a command may change sessions, roles, or the project of an app.
fn may_change_visitors(command: &Command) -> bool {
    matches!(
        command,
        Command::ChangeUser(_)
            | Command::SignIn(_)
            | Command::ChangeSignIn(_)
            | Command::CreateApiToken(_)
            | Command::RevokeApiToken(_)
            | Command::CreateProject(_)
            | Command::DeployProject(_)
            | Command::DestroyProject(_)
            | Command::StartOperation(_)
            | Command::Undelete(_)
            | Command::AddToProject(_)
            | Command::AdvanceOperation(_)
            | Command::CancelOperation(_)
    )
}

/// Whether a person may have another role for an app after a command. A sign-in brings their groups.
fn may_take_roles(command: &Command) -> bool {
    matches!(command, Command::ChangeUser(_) | Command::SignIn(_) | Command::ChangeSignIn(_) | Command::AddToProject(_))
}

/// Whether a retry must be recognised. Reports and plans may be applied twice without harm, changes by clients may not.
fn needs_deduplication(command: &Command) -> bool {
    !matches!(
        command,
        Command::ApplyPlan(_)
            | Command::ActAs(_)
            | Command::IfUnchanged(_)
            | Command::ReportServos(_)
            | Command::ReportMembers(_)
            | Command::ReportBuild(_)
            | Command::EndBuild(_)
            | Command::DescribeHost(_)
            | Command::RunJob(_)
            | Command::NoteDelivery(_)
            | Command::Announce(_)
            | Command::NoteBackup(_)
            | Command::NoteLatestBackup(_)
            | Command::NoteStoredState(_)
            | Command::NoteKeptBackups(_)
            | Command::NoteTargetCheck(_)
            | Command::NoteFence(_)
            | Command::RaiseSerial(_)
            | Command::NoteNewerPlace(_)
            | Command::NoteCopy(_)
            | Command::NoteLosses(_)
            | Command::NoteWrittenFiles(_)
            | Command::ChangePool(_)
            | Command::ReportMetric(_)
            | Command::ScaleByRules(_)
            | Command::NoteLogDrain(_)
            | Command::NoteDiskUse(_)
            | Command::NoteUpload(_)
            | Command::RegisterHost(_)
            | Command::RegisterBalancer(_)
            | Command::RegisterPeer(_)
            | Command::NoteHttpsPort(_)
            | Command::SuggestRenewal(_)
            | Command::SetSources(_)
            | Command::SetOpenPorts(_)
            | Command::RegisterController(_)
            | Command::AdmitMachine(_)
            | Command::NoteCertificate(_)
            | Command::RaiseFeatureLevel(_)
            | Command::NoteTokenUse(_)
            | Command::NoteAcmeAccount(_)
            | Command::NoteOrder(_)
            | Command::NoteDnsFailover(_)
            | Command::NoteZone(_)
            | Command::SetChallenge(_)
            | Command::Reseal(_)
    )
}
