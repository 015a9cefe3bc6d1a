//! Apps whose number of servos follows their load. The leader decides; the rules, reported numbers and decisions are here.

use std::collections::BTreeMap;

use pontoon_model::{
    AppName, AutoscaleRow, AutoscaleRules, Deployment, ProcessName, ReleaseReason, Reported, ScaleDecision,
};

use super::commands::{ReportMetric, ScaleByRules, SetAutoscale};
use crate::apps::commands::SetScale;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn set_autoscale(&mut self, command: &SetAutoscale) -> Outcome {
        let SetAutoscale { app: name, rules } = command;
        self.app_or_reject(name)?;
        check_rules(rules)?;
        if rules.values().any(|rules| rules.min > 1) {
            self.check_may_grow(name)?;
        }
        self.put_autoscale_rules(name, rules.clone());
        Ok(Reply::Done)
    }

    /// Applies `[autoscale]` of a release that goes live. Releases that only repeat its files leave the rules as they are.
    pub(crate) fn apply_release_autoscale(&mut self, deployment: &Deployment) {
        let name = &deployment.app;
        let release = self.release(name, deployment.release);
        let deployed = release.filter(|release| matches!(release.reason, ReleaseReason::Deploy { .. }));
        if let Some(rules) = deployed.map(|row| row.settings.autoscale.clone()).filter(|rules| !rules.is_empty()) {
            let before = self.app_settings(name);
            self.put_autoscale_rules(name, rules);
            self.undo_with(deployment.id, name, before);
        }
    }

    pub(crate) fn put_autoscale_rules(&mut self, name: &AppName, rules: BTreeMap<ProcessName, AutoscaleRules>) {
        // Whether requests wake the app is part of its routes.
        self.touch_routes();
        match rules.is_empty() {
            true => self.autoscale.remove(name),
            false => self.autoscale.insert(name.clone(), AutoscaleRow { rules, ..self.autoscale_row(name) }.into()),
        };
    }

    pub(crate) fn report_metric(&mut self, command: &ReportMetric) -> Outcome {
        let ReportMetric { app, values } = command;
        let Some(row) = self.autoscale.get(app) else {
            self.app_or_reject(app)?;
            return Err(Rejected::conflict(format!(
                "{app} has no autoscaling rules; add them with `pontoon autoscale set`"
            )));
        };
        let mut row = AutoscaleRow::clone(row);
        let wanted = |name: &String| row.rules.values().any(|rules| rules.metrics.contains_key(name));
        if let Some(name) = values.keys().find(|name| !wanted(name)) {
            return Err(Rejected::invalid(format!("no rule of {app} has a target for {name}")));
        }
        let at = self.header.time;
        row.metrics.extend(values.iter().map(|(name, value)| (name.clone(), Reported { value: *value, at })));
        let rules = &row.rules;
        row.metrics.retain(|name, _| rules.values().any(|rules| rules.metrics.contains_key(name)));
        self.autoscale.insert(app.clone(), row.into());
        Ok(Reply::Done)
    }

    /// Changes the number of servos and records why. If it stays as it is, that is recorded once.
    pub(crate) fn scale_by_rules(&mut self, command: &ScaleByRules) -> Outcome {
        let ScaleByRules { app: name, process, to, why } = command;
        let app = self.app_or_reject(name)?;
        if !self.autoscale.get(name).is_some_and(|row| row.rules.contains_key(process)) {
            return Err(Rejected::conflict(format!("{process} of {name} has no autoscaling rules any more")));
        }
        let count = app.scale_of(process).count;
        let from = count.total();
        let anywhere = Some(to.saturating_sub(count.in_site.values().sum()));
        let scale =
            SetScale { app: name.clone(), process: process.clone(), anywhere, in_site: None, memory: None, cpu: None };
        let outcome = if from == *to { Ok(Reply::Done) } else { self.set_scale(&scale) };
        let (to, text) = match &outcome {
            Ok(_) => (*to, why.clone()),
            Err(rejected) => (from, format!("{to} servos are needed ({why}), but: {}", rejected.message)),
        };
        let decision = ScaleDecision { at: self.header.time, process: process.clone(), from, to, text };
        let mut row = self.autoscale_row(name);
        // Several requests may each wake the app.
        let is_known = |last: &ScaleDecision| {
            from == to && last.process == *process && last.to == to && (last.from == from || last.text == decision.text)
        };
        if !row.decisions.back().is_some_and(is_known) {
            row.decisions.push_back(decision);
            let excess = row.decisions.len().saturating_sub(AutoscaleRow::MOST_DECISIONS);
            row.decisions.drain(..excess);
            self.autoscale.insert(name.clone(), row.into());
        }
        Ok(Reply::Done)
    }

    fn autoscale_row(&self, app: &AppName) -> AutoscaleRow {
        self.autoscale.get(app).map(|row| AutoscaleRow::clone(row)).unwrap_or_else(|| AutoscaleRow::new(app.clone()))
    }
}

/// Does not check the process types: the next release may bring them.
pub(crate) fn check_rules(rules: &BTreeMap<ProcessName, AutoscaleRules>) -> Result<(), Rejected> {
    rules
        .iter()
        .try_for_each(|(process, rules)| rules.check().map_err(|why| Rejected::invalid(format!("{process} {why}"))))
}
