//! The scale of an app, as a total and as a table.

use std::collections::BTreeMap;

use pontoon_api::AppScale;
use pontoon_model::ProcessName;

use crate::output::table;

/// The number of wanted servos of a process type, on any site and on specific ones.
pub(crate) fn total(scale: &AppScale) -> u32 {
    scale.sites.values().fold(scale.count, |sum, n| sum.saturating_add(*n))
}

/// A table with a row for each process type.
pub(crate) fn list(scale: &BTreeMap<ProcessName, AppScale>) -> String {
    let row = |(process, scale): (&ProcessName, &AppScale)| {
        let sites: Vec<_> = scale.sites.iter().map(|(site, count)| format!("{site}={count}")).collect();
        [process.to_string(), scale.count.to_string(), sites.join(" "), scale.memory.to_string(), scale.cpu.to_string()]
    };
    table(["PROCESS", "ANYWHERE", "SITES", "MEMORY", "CPU"], scale.iter().map(row))
}
