//! The clusters that write to a backup target (docs/decisions/0048). Each has a place there, with a marker that says when it last ran.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_backup::seal::SecretString;
use pontoon_kit::clock;
use pontoon_model::{BackupWriter, Timestamp};
use serde::{Deserialize, Serialize};

use super::target::parse_name;
use super::{Found, Target, TargetError};

/// How often a cluster renews its marker. A rescue waits for two of these.
pub(super) const MARK_EVERY: Duration = Duration::from_secs(30);
/// How often it looks for a fence while it renews its marker on time. Stores charge for reads.
pub(super) const READ_FENCE_EVERY: Duration = MARK_EVERY.saturating_mul(5);
/// A cluster that has written nothing for this long counts as stopped, and not only as restarting.
pub(super) const SILENCE: Duration = Duration::from_secs(12 * 60);

/// The content of the file `CLUSTER.writer-SINCE`, as JSON.
#[derive(Serialize, Deserialize)]
struct Marker {
    written_at: Timestamp,
    took_over_at: Option<Timestamp>,
}

/// What the target shows of one cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Writer {
    pub(super) folder: String,
    /// `None` if it has no marker, as with versions before feature level 6.
    since: Option<Timestamp>,
    pub(super) wrote_at: Timestamp,
    took_over_at: Option<Timestamp>,
}

impl Writer {
    pub(super) fn name(&self) -> &str {
        name_of_writer(&self.folder)
    }

    fn is(&self, own: &BackupWriter) -> bool {
        self.folder == own.folder && self.since.is_none_or(|since| since == own.since)
    }
}

/// What people call the writer with this folder.
pub(super) fn name_of_writer(folder: &str) -> &str {
    if folder.is_empty() { "original" } else { folder }
}

fn marker_prefix(cluster: &str) -> String {
    format!("{cluster}.writer-")
}

impl Target {
    /// The file whose existence tells the cluster with the folder `writer` that a rescue has replaced it.
    pub(super) fn fence(cluster: &str, writer: &str) -> String {
        format!("{writer}{}{cluster}.fenced", if writer.is_empty() { "" } else { "/" })
    }

    pub(super) async fn is_fenced(&self, cluster: &str, writer: &str) -> Result<bool, TargetError> {
        Ok(self.get(&Self::fence(cluster, writer)).await?.is_some())
    }

    /// Tells other clusters, and a later restore, that `own` runs now.
    pub(super) async fn mark(&self, cluster: &str, own: &BackupWriter, now: Timestamp) -> Result<(), TargetError> {
        let marker = Marker { written_at: now, took_over_at: own.took_over_at };
        let content = serde_json::to_vec(&marker).map_err(|error| TargetError::local(&error))?;
        self.place_of(&own.folder).put(&format!("{}{}", marker_prefix(cluster), own.since.0), content.into()).await
    }

    /// The other clusters of this name that have written within [`SILENCE`].
    pub(super) async fn recent_writers(
        &self,
        cluster: &str,
        own: &BackupWriter,
        now: Timestamp,
    ) -> Result<Vec<Writer>, TargetError> {
        let mut writers = Vec::new();
        for folder in self.places().await? {
            writers.extend(self.writers_in(&folder, cluster).await?);
        }
        writers.retain(|writer| !writer.is(own) && now.since(writer.wrote_at) < SILENCE);
        Ok(writers)
    }

    /// Refuses if the place of `own` has the backups of an unrelated cluster with the same name, which it would replace and delete.
    pub(super) async fn check_place_is_free(
        &self,
        cluster: &str,
        own: &BackupWriter,
        passphrase: SecretString,
    ) -> Result<(), TargetError> {
        let Some(newest) = self.place_of(&own.folder).newest(cluster).await? else { return Ok(()) };
        if self.writers_in(&own.folder, cluster).await?.iter().any(|writer| writer.since == Some(own.since)) {
            return Ok(());
        }
        if newest.folder.opens(&newest.name, passphrase).await? {
            return Ok(());
        }
        Err(TargetError::Content(format!(
            "{} has backups of another cluster named {cluster}, which this one would delete; choose another folder, or bring that \
             cluster back with `pontoon backup restore`",
            self.url()
        )))
    }

    /// The newest backup to restore. If several clusters have written here, `writer` must name one, unless one has taken over.
    pub async fn find(&self, writer: Option<&str>) -> Result<Found, TargetError> {
        let (cluster, chosen) = self.choose(None, writer).await?;
        let newest = self.place_of(&chosen.folder).newest(&cluster).await?;
        newest.ok_or_else(|| TargetError::Content(format!("there is no backup in {}", self.url())))
    }

    /// The name of the cluster and the writer that [`Self::find`] restores.
    pub(super) async fn choose(
        &self,
        cluster: Option<&str>,
        writer: Option<&str>,
    ) -> Result<(String, Writer), TargetError> {
        let (cluster, folders) = self.only_cluster(cluster).await?;
        let (mut writers, mut unfenced) = (Vec::new(), Vec::new());
        for folder in &folders {
            let last = self.writers_in(folder, &cluster).await?.into_iter().max_by_key(|one| one.wrote_at);
            if !self.is_fenced(&cluster, folder).await? {
                unfenced.extend(last.clone());
            }
            writers.extend(last);
        }
        let chosen = match writer {
            Some(name) => writers.iter().find(|one| one.name() == name),
            None if unfenced.is_empty() => successor(&writers),
            None => successor(&unfenced),
        };
        let Some(chosen) = chosen else {
            let line = |one: &Writer| {
                format!("\n  --writer {}    last wrote at {}", one.name(), clock::rfc3339(one.wrote_at.0 / 1000))
            };
            let what = match writer {
                Some(name) => format!("{} has no writer {name:?}", self.url()),
                None => format!(
                    "{} has backups of the cluster {cluster} and of copies that were restored from it",
                    self.url()
                ),
            };
            return Err(TargetError::Content(format!(
                "{what}. Name the one to restore:\n{}",
                writers.iter().map(line).collect::<String>()
            )));
        };
        Ok((cluster, chosen.clone()))
    }

    /// The name of the one cluster with backups here, and the places that have some.
    async fn only_cluster(&self, wanted: Option<&str>) -> Result<(String, Vec<String>), TargetError> {
        let (mut clusters, mut folders, mut example) = (BTreeSet::new(), Vec::new(), String::new());
        for folder in self.places().await? {
            let place = self.place_of(&folder);
            let all = place.list(wanted).await?;
            clusters.extend(all.iter().filter_map(|backup| Some(parse_name(&backup.name)?.0.to_owned())));
            if let Some(newest) = all.last() {
                example = format!("{}/{}", place.url().trim_end_matches('/'), newest.name);
                folders.push(folder);
            }
        }
        match &Vec::from_iter(clusters)[..] {
            [] => Err(TargetError::Content(format!("there is no backup in {}", self.url()))),
            [cluster] => Ok((cluster.clone(), folders)),
            several => Err(TargetError::Content(format!(
                "{} has backups of several clusters ({}); name one backup, for example {example}",
                self.url(),
                several.join(", ")
            ))),
        }
    }

    /// The folders of all writers, beginning with the empty one.
    async fn places(&self) -> Result<Vec<String>, TargetError> {
        let mut folders = self.folders().await?;
        folders.retain(|name| name.starts_with(BackupWriter::RESTORED));
        folders.push(String::new());
        folders.sort();
        Ok(folders)
    }

    /// More than one only if two clusters have taken the same place.
    pub(super) async fn writers_in(&self, folder: &str, cluster: &str) -> Result<Vec<Writer>, TargetError> {
        let (place, prefix) = (self.place_of(folder), marker_prefix(cluster));
        let mut writers = Vec::new();
        for (name, _) in place.files().await? {
            let Some(since) = name.strip_prefix(&prefix).and_then(|since| since.parse().ok()) else { continue };
            let Some(content) = place.get(&name).await? else { continue };
            let Marker { written_at, took_over_at } = serde_json::from_slice(&content).map_err(|error| {
                TargetError::Content(format!("{name} in {} is damaged: {error}; delete that file", place.url()))
            })?;
            let since = Some(Timestamp(since));
            writers.push(Writer { folder: folder.to_owned(), since, wrote_at: written_at, took_over_at });
        }
        let newest = place.newest(cluster).await?;
        let Some((_, stored_at)) = newest.as_ref().and_then(|found| parse_name(&found.name)) else {
            return Ok(writers);
        };
        match &mut writers[..] {
            [] => {
                writers.push(Writer { folder: folder.to_owned(), since: None, wrote_at: stored_at, took_over_at: None })
            }
            [only] => only.wrote_at = only.wrote_at.max(stored_at),
            // The name of a backup does not tell whose it is.
            _ => {}
        }
        Ok(writers)
    }
}

/// The only writer, or the one that has taken over if no other has written since.
fn successor(writers: &[Writer]) -> Option<&Writer> {
    writers.iter().find(|one| {
        let mut others = writers.iter().filter(|other| other.folder != one.folder);
        others.all(|other| one.took_over_at.is_some_and(|at| at > other.wrote_at))
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures_util::stream;

    use super::*;
    use crate::data::backup::Access;

    fn minute(number: u64) -> Timestamp {
        Timestamp(1_800_000_000_000 + number * 60_000)
    }

    fn target(folder: &tempfile::TempDir) -> Target {
        Target::open(folder.path().to_str().unwrap(), &Access::default()).unwrap()
    }

    /// Stores a backup, as a version without markers does.
    async fn back_up(target: &Target, writer: &BackupWriter, at: Timestamp) {
        let content = stream::iter([Ok(Bytes::from_static(b"state"))]);
        target.place_of(&writer.folder).store("home", at, content, "secret".to_owned().into()).await.unwrap();
    }

    /// The folder from which a restore reads.
    async fn found(target: &Target, writer: Option<&str>) -> Result<String, String> {
        let found = target.find(writer).await.map_err(|error| error.to_string())?;
        Ok(found.folder.url().replace(target.url(), ""))
    }

    #[tokio::test]
    async fn a_restore_never_guesses_between_a_cluster_and_its_copy() {
        let folder = tempfile::tempdir().unwrap();
        let (target, original) = (target(&folder), BackupWriter::default());
        let mut copy = BackupWriter::restored(minute(1));
        back_up(&target, &original, minute(0)).await;
        target.mark("home", &copy, minute(1)).await.unwrap();
        assert_eq!(found(&target, None).await.unwrap(), "", "the copy has no backup yet");

        back_up(&target, &copy, minute(2)).await;
        let question = found(&target, None).await.unwrap_err();
        assert!(question.contains("--writer original") && question.contains(&copy.folder), "{question}");
        assert_eq!(found(&target, Some("original")).await.unwrap(), "");
        assert!(found(&target, Some("other")).await.unwrap_err().contains("has no writer"));

        copy.took_over_at = Some(minute(20));
        target.mark("home", &copy, minute(20)).await.unwrap();
        assert_eq!(found(&target, None).await.unwrap(), format!("/{}", copy.folder));
        back_up(&target, &original, minute(21)).await;
        assert!(found(&target, None).await.is_err(), "the original was not gone after all");
    }

    #[tokio::test]
    async fn other_writers_are_seen_until_they_have_been_silent_for_long() {
        let folder = tempfile::tempdir().unwrap();
        let (target, own) = (target(&folder), BackupWriter { since: minute(0), ..BackupWriter::default() });
        let (copy, twin) = (BackupWriter::restored(minute(1)), BackupWriter { since: minute(2), ..own.clone() });
        let seen = async |own: &BackupWriter, now| {
            let writers = target.recent_writers("home", own, now).await.unwrap();
            writers.iter().map(Writer::name).collect::<Vec<_>>().join(" ")
        };
        back_up(&target, &own, minute(0)).await;
        assert_eq!([seen(&own, minute(1)).await, seen(&copy, minute(1)).await], ["", "original"]);
        target.mark("home", &own, minute(1)).await.unwrap();
        target.mark("home", &copy, minute(1)).await.unwrap();
        target.mark("home", &twin, minute(5)).await.unwrap();
        assert_eq!(seen(&own, minute(6)).await, format!("original {}", copy.folder));
        assert_eq!([seen(&own, minute(14)).await, seen(&own, minute(17)).await], ["original", ""]);
    }

    #[tokio::test]
    async fn a_new_cluster_does_not_take_the_place_of_one_with_the_same_name() {
        let folder = tempfile::tempdir().unwrap();
        let (target, own) = (target(&folder), BackupWriter { since: minute(0), ..BackupWriter::default() });
        let check =
            async |passphrase: &str| target.check_place_is_free("home", &own, passphrase.to_owned().into()).await;
        assert_eq!(check("new").await, Ok(()));
        back_up(&target, &own, minute(0)).await;
        assert!(check("new").await.unwrap_err().to_string().contains("another cluster named home"));
        assert_eq!(check("secret").await, Ok(()));
        target.mark("home", &own, minute(1)).await.unwrap();
        assert_eq!(check("new").await, Ok(()), "after `backup off`, a cluster has a new passphrase");
    }
}
