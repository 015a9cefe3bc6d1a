//! Lists that may not fit into memory, as files with one JSON value in each line. None is needed after an upgrade, but
//! an agent of the next version may get the list of a replica.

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
        write(&mut self.0, value)
    }

    pub(super) fn finish(self) -> io::Result<File> {
        let mut file = self.0.into_inner()?;
        file.rewind()?;
        Ok(file)
    }
}

pub(super) fn write(to: &mut impl Write, value: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *to, value)?;
    to.write_all(b"\n")
}

pub(super) fn read<T: DeserializeOwned>(file: impl io::Read + Send) -> impl Iterator<Item = io::Result<T>> + Send {
    BufReader::with_capacity(BUFFER_BYTES, file).split(b'\n').map(|line| Ok(serde_json::from_slice(&line?)?))
}
