//! Starts a one-off, which may have to wait until the app's files have moved into volumes.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::ensure;
use pontoon_api::apps::servos::adoption_note;
use pontoon_api::{Call, Servo, call};
use pontoon_model::AppName;

use crate::client::{Client, ClientError};
use crate::output;
use crate::progress::Progress;

/// As long as an adoption waits for a servo to stop. One of 200,000 files takes 20 s.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// Short, since a controller holds most requests until the adoption ends, or for some seconds.
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(250);

/// Sends `request` until no adoption is in its way, and prints the servo's note.
pub(super) async fn start(client: &Client, app: &AppName, request: impl Fn() -> Call<Servo>) -> anyhow::Result<Servo> {
    let (began, mut found, mut progress) = (Instant::now(), BTreeSet::new(), None);
    let mut servo = loop {
        match client.send(request()).await {
            Err(ClientError::Adopting { paths, .. }) => found.extend(paths),
            answer => break answer?,
        }
        ensure!(
            began.elapsed() < ADOPTION_TIMEOUT,
            "the command was not started: the files that {app} has written are still moving into a volume after {} \
             minutes. Check `pontoon status`, and try again",
            ADOPTION_TIMEOUT.as_secs() / 60
        );
        let waiting = format!("waiting until the files that {app} has written have moved into a volume");
        progress.get_or_insert_with(Progress::start).now(&waiting);
        tokio::time::sleep(ASK_AGAIN_AFTER).await;
    };
    drop(progress);
    // The last request may have come too late to find the files. The one-off runs, so a failure to ask ends nothing.
    if servo.note.is_none()
        && !found.is_empty()
        && let Ok(data) = client.send(call::show_data(app)).await
    {
        let is_adopted = |path: &String| data.volumes.iter().any(|volume| volume.adopted.contains(path));
        servo.note = adoption_note(app, &Vec::from_iter(found), is_adopted);
    }
    servo.note.iter().for_each(|note| output::note(note));
    Ok(servo)
}
