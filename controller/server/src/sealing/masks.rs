//! The values of an app's variables, as a mask for its output.

use std::collections::BTreeSet;

use pontoon_core::State;
use pontoon_kit::mask::Mask;
use pontoon_model::{AppName, SecretPlace};

use super::keys::{SealError, SealingKeys};

impl SealingKeys {
    /// Adds today's values, and the former ones that the app's releases have.
    pub(crate) fn add_to_mask(&self, mask: &mut Mask, state: &State, app: &AppName) -> Result<(), SealError> {
        let all = state.app(app).map(|row| &row.env).into_iter().chain(state.releases(app).map(|release| &release.env));
        let mut seen = BTreeSet::new();
        for (name, secret) in all.flatten().filter(|(name, secret)| seen.insert((*name, &secret.0))) {
            let value = self.open_one(&SecretPlace::Env { app: app.clone(), name: name.clone() }, secret)?;
            // A database's other variables are its settings, which its errors must be able to name.
            if state.service(app).is_none() || name.contains("PASSWORD") || value.contains("://") {
                mask.add(&value);
            }
        }
        Ok(())
    }

    /// For lines that are stored without encryption, and that everybody who sees the app can read.
    pub(crate) fn hide_in(&self, lines: &mut [String], state: &State, app: &AppName) {
        if lines.is_empty() {
            return;
        }
        let mut mask = Mask::default();
        match self.add_to_mask(&mut mask, state, app) {
            Ok(()) => lines.iter_mut().for_each(|line| mask.hide(line)),
            Err(_) => lines.fill(pontoon_kit::mask::HIDDEN.to_owned()),
        }
    }
}
