//! The state that an agent keeps across restarts, in one sealed file.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use pontoon_kit::{SealKey, file};
use pontoon_model::wire::{Envelope, Wire, WireError};
use pontoon_model::{Assignment, BuildId, BuildOutcome, Exit, Incarnation, ServoId, wire};
use serde::{Deserialize, Serialize};

use super::ports::Ports;

/// The whole content of the journal. A host's assignment has a few hundred KiB at most, so it is written as a whole.
#[wire(kind = 700, level = 1)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Memory {
    /// Grows with each start of this agent.
    pub incarnation: Incarnation,
    /// The newest assignment from a controller.
    pub assignment: Option<Assignment>,
    pub ports: Ports,
    /// One-off servos that were started, so that they never run again, and how they ended. Their containers may be
    /// removed earlier.
    /// Also the jobs that have completed.
    pub begun: BTreeMap<ServoId, Option<Exit>>,
    /// Builds that ended and are still assigned.
    pub ended_builds: BTreeMap<BuildId, BuildOutcome>,
}

/// The journal as it is on disk, encrypted, as it contains apps' secrets.
#[wire(kind = 701, level = 1)]
#[derive(Debug, Serialize, Deserialize)]
struct Sealed {
    /// An encoded [`Memory`], sealed with the machine's own key.
    memory: Bytes,
}

/// Authenticated with the sealed data, so that data sealed for another purpose is not accepted as a journal.
const SEAL_CONTEXT: &[u8] = b"journal";

#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// The file cannot be read, or a damaged one cannot be renamed.
    #[error("cannot read the agent's journal {}", path.display())]
    Open { path: PathBuf, source: io::Error },
    /// The key that it is sealed with cannot be read or created.
    #[error("cannot use the key of the agent's journal: {0}")]
    Key(#[source] io::Error),
    #[error("the agent's journal {} was written by a newer Pontoon; run that version here", path.display())]
    TooNew { path: PathBuf, source: WireError },
    #[error("cannot write the agent's journal {}; is the disk full?", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot encode the agent's journal")]
    Encode(#[source] WireError),
}

/// The journal on disk, and its content in memory.
#[derive(Debug)]
pub struct Journal {
    path: PathBuf,
    key: SealKey,
    memory: Memory,
    /// Whether the disk has all of `memory`.
    is_saved: bool,
    damaged: bool,
}

impl Journal {
    /// Opens the journal in `folder`, which is sealed with a key in `tls_dir`. If it is damaged or its key is missing,
    /// it is renamed and a new one begins; the running servos are then recovered from their labels.
    pub fn open(folder: &Path, tls_dir: &Path) -> Result<Self, JournalError> {
        let key = SealKey::of_machine(tls_dir).map_err(JournalError::Key)?;
        let path = folder.join("journal");
        let failed = |source| JournalError::Open { path: path.clone(), source };
        let (memory, damaged) = match file::read_if_there(&path).map_err(failed)? {
            None => (Memory::default(), false),
            Some(bytes) => match read(&bytes, &key) {
                Ok(memory) => (memory, false),
                Err(source @ WireError::TooNew { .. }) => return Err(JournalError::TooNew { path, source }),
                Err(error) => {
                    let aside = folder.join(format!("journal.damaged-{}", pontoon_kit::clock::unix_millis()));
                    std::fs::rename(&path, &aside).map_err(failed)?;
                    tracing::error!(%error, aside = %aside.display(), "the journal is damaged and was renamed; recovering the state from the running servos");
                    (Memory::default(), true)
                }
            },
        };
        Ok(Self { path, key, memory, is_saved: true, damaged })
    }

    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Whether the existing journal was damaged.
    pub fn was_damaged(&self) -> bool {
        self.damaged
    }

    /// Changes the content, first on disk. If that fails, nothing has changed.
    pub fn change<T>(&mut self, change: impl FnOnce(&mut Memory) -> T) -> Result<T, JournalError> {
        let mut next = self.memory.clone();
        let result = change(&mut next);
        if next != self.memory {
            self.write(&next)?;
            (self.memory, self.is_saved) = (next, true);
        }
        Ok(result)
    }

    /// Notes what has already happened. If that cannot be written, it stays in memory for the next [`Self::save`].
    pub(crate) fn note(&mut self, fact: impl FnOnce(&mut Memory)) -> Result<(), JournalError> {
        let before = self.memory.clone();
        fact(&mut self.memory);
        self.is_saved &= self.memory == before;
        self.save()
    }

    pub(crate) fn save(&mut self) -> Result<(), JournalError> {
        if !self.is_saved {
            self.write(&self.memory)?;
            self.is_saved = true;
        }
        Ok(())
    }

    fn write(&self, memory: &Memory) -> Result<(), JournalError> {
        let plain = encode(memory.clone()).map_err(JournalError::Encode)?;
        let sealed = Sealed { memory: self.key.seal(SEAL_CONTEXT, &plain).into() };
        let bytes = wire::encode(&sealed).map_err(JournalError::Encode)?;
        file::replace(&self.path, &bytes, 0o600)
            .map_err(|source| JournalError::Write { path: self.path.clone(), source })
    }
}

/// The assignment is stored as it was sent, so that the previous version can read the journal until the cluster's level has risen.
fn encode(mut memory: Memory) -> Result<Vec<u8>, WireError> {
    if let Some(assignment) = memory.assignment.take() {
        let level = assignment.level;
        memory.assignment = Some(assignment.for_level(level)?);
    }
    wire::encode(&memory)
}

fn decode(bytes: &[u8]) -> Result<Memory, WireError> {
    let mut memory: Memory = wire::decode(bytes)?;
    let migrated = memory.assignment.iter_mut().try_for_each(pontoon_model::legacy::migrate_assignment);
    migrated.map_err(|_| WireError::Malformed("its assignment has an invalid instruction"))?;
    Ok(memory)
}

fn read(bytes: &[u8], key: &SealKey) -> Result<Memory, WireError> {
    // Written by an older agent, which did not seal it.
    if Envelope::read(bytes)?.0.kind == Memory::KIND {
        return decode(bytes);
    }
    let Sealed { memory } = wire::decode(bytes)?;
    let opened = key.open(SEAL_CONTEXT, &memory);
    decode(&opened.map_err(|_| WireError::Malformed("it cannot be decrypted with the key in `tls_dir`"))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use pontoon_model::{HostName, ServoSpec, Timestamp, VolumeMount};
    use std::fs;

    /// The key is in a subfolder, so that tests can list the files of the journal alone.
    fn open(folder: &Path) -> Result<Journal, JournalError> {
        fs::create_dir_all(folder.join("tls")).unwrap();
        Journal::open(folder, &folder.join("tls"))
    }

    fn filled(folder: &Path) -> Journal {
        let mut journal = open(folder).unwrap();
        let change = |memory: &mut Memory| {
            memory.incarnation = Incarnation(3);
            memory.ports.adopt((ServoId(1), 0), 20_001);
            let exit = Exit { code: 4, reason: "exited".into(), last_lines: vec!["oh".into()] };
            memory.begun = [(ServoId(2), None), (ServoId(3), Some(exit))].into();
            memory.assignment = Some(Assignment {
                host: HostName::new("h").unwrap(),
                generation: 7,
                servos: Vec::new(),
                builds: Vec::new(),
                level: pontoon_model::OLDEST_LEVEL,
                mirrors: Default::default(),
            });
        };
        journal.change(change).unwrap();
        journal
    }

    #[test]
    fn the_journal_survives_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let written = filled(folder.path()).memory().clone();
        let journal = open(folder.path()).unwrap();
        assert_eq!(journal.memory(), &written);
        assert!(!journal.was_damaged());
    }

    #[test]
    fn an_assignment_is_stored_at_its_level_and_keeps_its_instructions() {
        let volumes = [("/data".into(), VolumeMount { folder: "shop/data.1".into(), must_exist: true })].into();
        let servos = vec![ServoSpec { volumes, ..crate::testing::spec(1) }];
        for (level, version) in [(5, 5), (pontoon_model::OLDEST_LEVEL, 5)] {
            let assignment = Some(Assignment { level, ..crate::testing::assignment(servos.clone()) });
            let memory = Memory { assignment, ..Memory::default() };
            let bytes = encode(memory.clone()).unwrap();
            assert_eq!((Envelope::read(&bytes).unwrap().0.version, decode(&bytes)), (version, Ok(memory)));
        }
    }

    #[test]
    fn a_damaged_journal_is_detected_and_renamed() {
        let kept = tempfile::tempdir().unwrap();
        filled(kept.path());
        let good = fs::read(kept.path().join("journal")).unwrap();
        for at in [0, 5, 12, good.len() / 2, good.len() - 1] {
            let folder = tempfile::tempdir().unwrap();
            let mut bad = good.clone();
            bad[at] ^= 1;
            fs::write(folder.path().join("journal"), &bad).unwrap();
            // With the right key, so that only the damage matters.
            fs::create_dir(folder.path().join("tls")).unwrap();
            fs::copy(kept.path().join("tls/data.key"), folder.path().join("tls/data.key")).unwrap();
            let journal = open(folder.path()).unwrap();
            assert_eq!(journal.memory(), &Memory::default(), "byte {at}");
            assert!(journal.was_damaged());
            let names: Vec<String> = fs::read_dir(folder.path())
                .unwrap()
                .map(|entry| entry.unwrap().file_name().into_string().unwrap())
                .filter(|name| name != "tls")
                .collect();
            assert!(names.len() == 1 && names[0].starts_with("journal.damaged-"), "{names:?}");
        }
    }

    #[test]
    fn without_its_key_the_journal_is_unreadable_and_counts_as_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let mut journal = filled(folder.path());
        let reason = "a word that nobody else would write".to_owned();
        let exit = Exit { code: 1, reason: reason.clone(), last_lines: Vec::new() };
        journal.change(|memory| memory.begun.insert(ServoId(9), Some(exit))).unwrap();
        let bytes = fs::read(folder.path().join("journal")).unwrap();
        assert!(!bytes.windows(reason.len()).any(|part| part == reason.as_bytes()));
        fs::remove_dir_all(folder.path().join("tls")).unwrap();
        let journal = open(folder.path()).unwrap();
        assert!(journal.was_damaged() && journal.memory() == &Memory::default());
    }

    #[test]
    fn an_unsealed_journal_of_an_older_agent_is_read_and_sealed_with_the_next_change() {
        let folder = tempfile::tempdir().unwrap();
        let before = filled(folder.path()).memory().clone();
        let path = folder.path().join("journal");
        let kind = || Envelope::read(&fs::read(&path).unwrap()).unwrap().0.kind;
        fs::write(&path, wire::encode(&before).unwrap()).unwrap();
        let mut journal = open(folder.path()).unwrap();
        assert_eq!((journal.memory(), kind()), (&before, Memory::KIND));
        journal.change(|memory| memory.incarnation = Incarnation(4)).unwrap();
        assert_eq!(kind(), Sealed::KIND);
        assert_eq!(open(folder.path()).unwrap().memory().incarnation, Incarnation(4));
    }

    #[test]
    fn the_journal_of_a_newer_agent_is_not_changed() {
        let folder = tempfile::tempdir().unwrap();
        for kind in [Memory::KIND, Sealed::KIND] {
            let bytes = wire::seal(kind, 2, &7u8).unwrap();
            fs::write(folder.path().join("journal"), &bytes).unwrap();
            assert!(matches!(open(folder.path()), Err(JournalError::TooNew { .. })));
            assert_eq!(fs::read(folder.path().join("journal")).unwrap(), bytes);
        }
    }

    #[test]
    fn golden_bytes_of_a_journal() {
        let folder = tempfile::tempdir().unwrap();
        let mut memory = filled(folder.path()).memory().clone();
        // The first layout, which has no level.
        memory.assignment.as_mut().unwrap().level = 0;
        memory.ports.release(ServoId(1), Timestamp(5));
        memory.ports.adopt((ServoId(2), 0), 20_002);
        let outcome = BuildOutcome::Failed { reason: "why".into(), last_lines: vec!["boom".into()] };
        memory.ended_builds = [(BuildId(5), outcome)].into();
        let bytes = wire::encode(&memory).unwrap();
        assert_eq!(wire::decode::<Memory>(&bytes).unwrap(), memory);
        expect_test::expect_file!["../../tests/golden/journal.txt"].assert_eq(&crate::testing::hex(&bytes));
    }

    #[test]
    fn a_change_that_cannot_be_written_has_no_effect() {
        let folder = tempfile::tempdir().unwrap();
        let mut journal = filled(folder.path());
        fs::remove_dir_all(folder.path()).unwrap();
        assert!(journal.change(|memory| memory.incarnation = Incarnation(9)).is_err());
        assert_eq!(journal.memory().incarnation, Incarnation(3));
    }
}
