//! Which apps a stored source belongs to.

use pontoon_model::{App, AppName, Digest};

use super::commands::NoteUpload;
use crate::outcome::{Outcome, Reply};
use crate::state::State;

/// A build follows its upload at once, so this only has to cover deploys of one app that overlap.
const UPLOADS_KEPT: usize = 8;

impl State {
    pub(crate) fn note_upload(&mut self, NoteUpload { app, source }: &NoteUpload) -> Outcome {
        let mut app = App::clone(&self.app_or_reject(app)?);
        app.uploads.retain(|known| known != source);
        app.uploads.push(*source);
        app.uploads.drain(..app.uploads.len().saturating_sub(UPLOADS_KEPT));
        self.put_app(app);
        Ok(Reply::Done)
    }

    /// The apps that it was uploaded for or built for.
    pub fn apps_with_source(&self, source: Digest) -> impl Iterator<Item = &AppName> {
        let uploaded = self.apps().filter(move |app| app.uploads.contains(&source)).map(|app| &app.name);
        uploaded.chain(self.builds().filter(move |build| build.source.digest == source).map(|build| &build.app))
    }
}
