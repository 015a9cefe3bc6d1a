//! Hides the values of an app's variables in its output, from a caller who may not read them.

use std::sync::Arc;

use pontoon_core::State;
use pontoon_kit::mask::{HIDDEN, Mask};
use pontoon_model::{App, AppName};

use crate::rest::Cluster;
use crate::rest::caller::Caller;

pub(super) struct Secrets {
    cluster: Cluster,
    app: AppName,
    /// The row whose values are in the mask. A stream may outlast many changes of variables.
    row: Option<Arc<App>>,
    mask: Mask,
}

impl Secrets {
    /// `None` if the caller may read the variables.
    pub(super) fn hidden_from(caller: &Caller, cluster: &Cluster, state: &State, app: &AppName) -> Option<Self> {
        caller.check_variables(state, app).err()?;
        Some(Self { cluster: cluster.clone(), app: app.clone(), row: None, mask: Mask::default() })
    }

    pub(super) fn hide(&mut self, text: &mut String) {
        let state = self.cluster.feed.snapshot();
        let changed = state.app(&self.app).filter(|now| self.row.as_ref().is_none_or(|row| !Arc::ptr_eq(row, now)));
        if let Some(row) = changed {
            if self.cluster.sealing.add_to_mask(&mut self.mask, &state, &self.app).is_err() {
                *text = format!("{HIDDEN} since this controller cannot decrypt the app's variables yet; try again");
                return;
            }
            self.row = Some(Arc::clone(row));
        }
        self.mask.hide(text);
    }
}
