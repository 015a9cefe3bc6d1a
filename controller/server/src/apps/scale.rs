//! The scale of an app.

use pontoon_api::SetScale;
use pontoon_core::command;
use pontoon_model::{AppName, ProcessName};

/// The command for a new scale.
pub(crate) fn set_scale(app: &AppName, scale: SetScale) -> command::SetScale {
    command::SetScale {
        app: app.clone(),
        process: scale.process.unwrap_or_else(ProcessName::web),
        anywhere: scale.count,
        in_site: scale.sites,
        memory: scale.memory,
        cpu: scale.cpu,
    }
}
