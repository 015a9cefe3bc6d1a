//! Apps whose number of servos follows their load. The leader decides; the rules, reported numbers and decisions are here.

use pontoon_model::{AppName, AutoscaleRow, Reported, ScaleDecision};

use crate::command::{ReportMetric, ScaleByRules, SetAutoscale, SetScale};
use crate::{Outcome, Rejected, Reply, State};

impl State {
    pub(super) fn set_autoscale(&mut self, command: &SetAutoscale) -> Outcome {
        let SetAutoscale { app: name, rules } = command;
        self.app_or_reject(name)?;
        // They may be for a process type that the next release brings.
        for (process, rules) in rules {
            rules.check().map_err(|why| Rejected::invalid(format!("{process} {why}")))?;
        }
        // Whether requests wake the app is part of its routes.
        self.touch_routes();
        if rules.is_empty() {
            self.autoscale.remove(name);
            return Ok(Reply::Done);
        }
        let mut row = self.autoscale_row(name);
        row.rules = rules.clone();
        self.autoscale.insert(name.clone(), row.into());
        Ok(Reply::Done)
    }

    pub(super) fn report_metric(&mut self, command: &ReportMetric) -> Outcome {
        let ReportMetric { app, values } = command;
        let Some(row) = self.autoscale.get(app) else {
            self.app_or_reject(app)?;
            return Err(Rejected::conflict(format!(
                "{app} has no rules for its number of servos; `pontoon autoscale set` makes some"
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
    pub(super) fn scale_by_rules(&mut self, command: &ScaleByRules) -> Outcome {
        let ScaleByRules { app: name, process, to, why } = command;
        let app = self.app_or_reject(name)?;
        if !self.autoscale.get(name).is_some_and(|row| row.rules.contains_key(process)) {
            return Err(Rejected::conflict(format!("{process} of {name} has no rules any more")));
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
