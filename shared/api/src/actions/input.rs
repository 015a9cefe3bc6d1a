//! The one value of an action that a person supplies, or may change.

use pontoon_model::{Action, MemoryBytes, SettingKey};

use crate::offer::Input;

pub(super) fn input(action: &Action) -> Option<Input> {
    let (label, suggestion) = match action {
        Action::SetMemory { memory, .. } => ("Memory of each servo".to_owned(), Some(memory.to_string())),
        Action::SetDiskQuota { quota, .. } => ("Disk space".to_owned(), quota.disk.map(|disk| disk.to_string())),
        Action::SetVariable { name, value, .. } => (format!("Value of {name}"), value.clone()),
        Action::SetSetting { key, value, .. } => (label_of(key).to_owned(), value.clone()),
        _ => return None,
    };
    Some(Input { label, suggestion, placeholder: action.placeholder().map(str::to_owned) })
}

pub(super) fn label_of(key: &SettingKey) -> &'static str {
    match key {
        SettingKey::Start => "Start command",
        SettingKey::Build => "Build command",
        SettingKey::Release => "Release command",
        SettingKey::Port => "Port",
        SettingKey::Health => "Health check",
        SettingKey::Volume(_) => "Folder of the volume",
    }
}

/// The action with what a person has typed. The error says why that does not fit.
pub fn with_input(mut action: Action, typed: &str) -> Result<Action, String> {
    match &mut action {
        Action::SetMemory { memory, .. } => *memory = MemoryBytes::typed(typed)?,
        Action::SetDiskQuota { quota, .. } => quota.disk = Some(MemoryBytes::typed(typed)?),
        Action::SetVariable { value, .. } => *value = Some(typed.to_owned()),
        Action::SetSetting { key, value, .. } => {
            key.check(typed)?;
            *value = Some(typed.to_owned());
        }
        _ => {}
    }
    Ok(action)
}
