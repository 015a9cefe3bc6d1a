//! Lists that may not fit into memory, as files with one JSON value in each line. Only this agent reads them, and none is needed after an
//! upgrade.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Seek, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

const BUFFER_BYTES: usize = 256 * 1024;

pub(super) struct Records(BufWriter<File>);

impl Records {
    pub(super) fn new(file: File) -> Self {
        Self(BufWriter::with_capacity(BUFFER_BYTES, file))
    }

    pub(super) fn add(&mut self, value: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.0, value)?;
        self.0.write_all(b"\n")
    }

    pub(super) fn finish(self) -> io::Result<File> {
        let mut file = self.0.into_inner()?;
        file.rewind()?;
        Ok(file)
    }
}

pub(super) fn read<T: DeserializeOwned>(file: File) -> impl Iterator<Item = io::Result<T>> + Send {
    BufReader::with_capacity(BUFFER_BYTES, file).split(b'\n').map(|line| Ok(serde_json::from_slice(&line?)?))
}
