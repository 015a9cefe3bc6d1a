//! The calls of `transfer.sh`, with which a service exports and imports dumps ([`Capability::Transfer`](crate::Capability)).

use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DumpFormat {
    /// SQL
    Plain,
    /// Compressed SQL
    Gzip,
    /// That of `pg_dump -Fc`
    Custom,
}

/// It is shown as its command line. Without `replace`, a database that is not empty is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransferCommand {
    /// Writes a dump to standard output.
    Export(DumpFormat),
    /// Reads a dump from standard input.
    Import { replace: bool },
    /// Reads the URL of a running database from standard input.
    Copy { replace: bool },
}

impl TransferCommand {
    /// The exit code after SIGKILL, which the kernel sends when a servo runs out of memory.
    pub const OUT_OF_MEMORY: u8 = 137;
}

impl fmt::Display for TransferCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arguments = match self {
            Self::Export(DumpFormat::Plain) => "export plain",
            Self::Export(DumpFormat::Gzip) => "export gzip",
            Self::Export(DumpFormat::Custom) => "export custom",
            Self::Import { replace: true } => "import replace",
            Self::Import { replace: false } => "import if-empty",
            Self::Copy { replace: true } => "copy replace",
            Self::Copy { replace: false } => "copy if-empty",
        };
        write!(f, "bash transfer.sh {arguments}")
    }
}
