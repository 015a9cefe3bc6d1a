//! The serial of the newest state that has written to the backup target (docs/decisions/0060).

use pontoon_core::State;

use super::{Target, TargetError};

/// It is in the writer's place, and holds a decimal number.
fn file_name(state: &State) -> String {
    let cluster = state.trust().founding().map_or("", |founding| &founding.cluster);
    format!("{cluster}.serial-{}", state.backup_writer().since.0)
}

impl Target {
    /// 0 if there is none.
    pub(crate) async fn serial(&self, state: &State) -> Result<u64, TargetError> {
        let (place, name) = (self.place_of(&state.backup_writer().folder), file_name(state));
        let Some(content) = place.get(&name).await? else { return Ok(0) };
        // A power cut can leave a new file in a folder empty.
        if content.is_empty() {
            return Ok(0);
        }
        String::from_utf8_lossy(&content).trim().parse().map_err(|_| {
            TargetError::Content(format!("{name} in {} is damaged: it has no number; delete that file", place.url()))
        })
    }

    pub(crate) async fn set_serial(&self, state: &State, serial: u64) -> Result<(), TargetError> {
        self.place_of(&state.backup_writer().folder).put(&file_name(state), format!("{serial}\n").into()).await
    }
}
