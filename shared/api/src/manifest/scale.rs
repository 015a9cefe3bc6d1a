//! `[scale]` of `pontoon.toml`.

use std::collections::BTreeMap;

use pontoon_model::{CpuMillis, MemoryBytes, ProcessName, SiteName};

use crate::apps::SetScale;

/// The initial scale of an app from `[scale]`: `web = 2` or `web = { count = 1, memory = "1G", cpu = 0.5, sites = { "home.attic" = 1 } }`.
/// `memory` and `cpu` at the top level apply to all process types.
pub fn initial_scale(table: &toml::Table) -> Result<Vec<SetScale>, String> {
    let SetScale { memory, cpu, .. } = default_size(table)?;
    let mut all = Vec::new();
    for (name, value) in table.iter().filter(|(name, _)| !matches!(name.as_str(), "memory" | "cpu")) {
        let process: ProcessName = name.parse().map_err(|error| format!("{error}"))?;
        let mut one = SetScale { process: Some(process), memory, cpu, ..SetScale::default() };
        match value {
            toml::Value::Integer(count) => one.count = Some(count_of(name, *count)?),
            toml::Value::Table(fields) => read_fields(name, fields, &mut one)?,
            other => return Err(format!("{name} = {other} is not a number of servos, as in {name} = 2")),
        }
        all.push(one);
    }
    if all.is_empty() && (memory.is_some() || cpu.is_some()) {
        all.push(SetScale { memory, cpu, ..SetScale::default() });
    }
    Ok(all)
}

/// `memory` and `cpu` at the top level of `[scale]`.
pub fn default_size(table: &toml::Table) -> Result<SetScale, String> {
    let memory = table.get("memory").map(memory_of).transpose()?;
    let cpu = table.get("cpu").map(cpu_of).transpose()?;
    Ok(SetScale { memory, cpu, ..SetScale::default() })
}

fn read_fields(name: &str, fields: &toml::Table, one: &mut SetScale) -> Result<(), String> {
    for (field, value) in fields {
        match (field.as_str(), value) {
            ("count", toml::Value::Integer(count)) => one.count = Some(count_of(name, *count)?),
            ("memory", value) => one.memory = Some(memory_of(value)?),
            ("cpu", value) => one.cpu = Some(cpu_of(value)?),
            ("sites", toml::Value::Table(sites)) => one.sites = Some(sites_of(sites)?),
            _ => return Err(format!("{name}.{field} is unknown; the keys are count, memory, cpu and sites")),
        }
    }
    Ok(())
}

fn sites_of(sites: &toml::Table) -> Result<BTreeMap<SiteName, u32>, String> {
    let one = |(site, value): (&String, &toml::Value)| {
        let site: SiteName = site.parse().map_err(|error| format!("{error}"))?;
        let count = value.as_integer().ok_or_else(|| format!("{site} = {value} is not a number of servos"))?;
        Ok((site.clone(), count_of(site.as_str(), count)?))
    };
    sites.iter().map(one).collect()
}

fn count_of(name: &str, count: i64) -> Result<u32, String> {
    u32::try_from(count).map_err(|_| format!("{name} = {count} is not a number of servos"))
}

fn memory_of(value: &toml::Value) -> Result<MemoryBytes, String> {
    match value {
        toml::Value::String(text) => text.parse(),
        other => Err(format!("memory = {other} is not an amount of memory; write for example \"256M\"")),
    }
}

fn cpu_of(value: &toml::Value) -> Result<CpuMillis, String> {
    match value {
        toml::Value::String(text) => text.parse(),
        other => other.to_string().parse(),
    }
}
