//! What people deploy. A program has one digest, as a source and as a bundle.

use std::collections::BTreeMap;

use pontoon_core::command::BuildSource;
use pontoon_model::*;

/// The only folder that a compose file gives to two services. Every file with both has it for both.
pub const SHARED_FOLDER: &str = "/files";

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Flaw {
    Build,
    /// It fails after it has changed the database.
    ReleaseCommand,
    Start,
}

#[derive(Clone, Copy, Default)]
pub struct Program {
    pub flaw: Option<Flaw>,
    pub is_image: bool,
    /// Where it keeps files, whether or not that is a volume. An image declares it.
    pub data_folder: Option<&'static str>,
}

#[derive(Clone, Default)]
pub struct Programs {
    all: Vec<Program>,
    /// By a source that names a tag: the newer image that the tag points to.
    pub registry: BTreeMap<Digest, BlobRef>,
}

/// Later programs have higher numbers.
pub fn number_of(blob: BlobRef) -> usize {
    blob.size.0 as usize
}

pub fn volume(name: &str, path: &str) -> (String, VolumeSettings) {
    (name.into(), VolumeSettings { path: path.into(), size: None })
}

impl Programs {
    pub fn add(&mut self, program: Program) -> BlobRef {
        self.all.push(program);
        let number = self.all.len() as u64;
        BlobRef { digest: Digest::of(&number.to_le_bytes()), size: MemoryBytes(number) }
    }

    pub fn get(&self, blob: BlobRef) -> Program {
        self.all[number_of(blob) - 1]
    }

    pub fn source(&mut self, app: &AppName, program: Program, processes: &[&str]) -> BuildSource {
        let process = |name: &&str| (name.parse().unwrap(), Process { command: "run".into() });
        BuildSource {
            app: app.clone(),
            source: self.add(program),
            language: Language::Procfile,
            processes: processes.iter().map(process).collect(),
            health: HealthCheck::default(),
            settings: Box::default(),
            beside: None,
        }
    }

    pub(super) fn build(&self, source: BlobRef) -> (BuildOutcome, BuildFacts) {
        let bundle = self.registry.get(&source.digest).copied().unwrap_or(source);
        let program = self.get(bundle);
        if program.flaw == Some(Flaw::Build) {
            return (BuildOutcome::Failed { reason: "a flaw".into(), last_lines: Vec::new() }, BuildFacts::default());
        }
        let image = program.is_image.then(|| ImageFacts {
            volumes: program.data_folder.into_iter().map(str::to_owned).collect(),
            tag: Some(ImageTag { name: "image:1".into(), digest: Some(bundle.digest.to_string()) }),
            ..ImageFacts::default()
        });
        (BuildOutcome::Succeeded { bundle }, BuildFacts { image, ..BuildFacts::default() })
    }
}
