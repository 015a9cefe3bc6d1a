//! Quantities whose type names the unit.

use std::fmt;
use std::ops::{Add, Sub};
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
const GIB: u64 = 1024 * MIB;

/// An amount of memory in bytes. Text form: `256M`, `1G`, `512K`, or plain bytes (binary multiples).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct MemoryBytes(pub u64);

impl MemoryBytes {
    pub const fn mib(n: u64) -> Self {
        Self(n * MIB)
    }

    pub fn saturating_sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

impl Add for MemoryBytes {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl Sub for MemoryBytes {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        self.saturating_sub(other)
    }
}

impl std::iter::Sum for MemoryBytes {
    fn sum<I: Iterator<Item = Self>>(iter: I) -> Self {
        iter.fold(Self(0), Add::add)
    }
}

impl fmt::Display for MemoryBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self.0 {
            n if n >= 10 * GIB || (n >= GIB && n % GIB == 0) => format!("{}G", n / GIB),
            n if n >= MIB => format!("{}M", n / MIB),
            n if n >= KIB => format!("{}K", n / KIB),
            n => format!("{n}B"),
        };
        f.pad(&text)
    }
}

impl MemoryBytes {
    /// For what a person has typed as a limit, where a small number without a unit does not mean bytes.
    pub fn typed(text: &str) -> Result<Self, String> {
        let (size, text): (Self, _) = (text.parse()?, text.trim());
        if (1..MIB).contains(&size.0) && text.bytes().all(|sign| sign.is_ascii_digit()) {
            return Err(format!("{text} has no unit; write {text}M for megabytes, or {text}G for gigabytes"));
        }
        Ok(size)
    }
}

impl FromStr for MemoryBytes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not an amount of memory or disk space; write for example 256M or 1G");
        let body = text.trim().trim_end_matches(['b', 'B']).trim_end_matches('i');
        let (number, unit) = body.split_at(body.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(body.len()));
        let factor = match unit.trim_start().to_ascii_uppercase().as_str() {
            "" => 1,
            "K" => KIB,
            "M" => MIB,
            "G" => GIB,
            "T" => 1024 * GIB,
            _ => return Err(wrong()),
        };
        let (whole, fraction) = number.split_once('.').filter(|_| factor > 1).unwrap_or((number, "0"));
        let (whole, fraction): (u64, f64) =
            whole.parse().ok().zip(format!("0.{fraction}").parse().ok()).ok_or_else(wrong)?;
        whole
            .checked_mul(factor)
            .and_then(|bytes| bytes.checked_add((fraction * factor as f64) as u64))
            .map(Self)
            .ok_or_else(wrong)
    }
}

/// An amount of CPU in thousandths of a core.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct CpuMillis(pub u32);

impl fmt::Display for CpuMillis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}.{}", self.0 / 1000, self.0 % 1000 / 100))
    }
}

impl FromStr for CpuMillis {
    type Err = String;

    /// Parses cores (`0.5`, `2`), or thousandths of one (`500m`).
    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("{text:?} is not an amount of CPU; write for example 0.5 or 500m");
        if let Some(millis) = text.strip_suffix('m') {
            return millis.parse().map(Self).map_err(|_| invalid());
        }
        let (whole, part) = text.split_once('.').unwrap_or((text, "0"));
        let digits = |text: &str| !text.is_empty() && text.bytes().all(|c| c.is_ascii_digit());
        if !digits(whole) || !digits(part) || part.len() > 3 {
            return Err(invalid());
        }
        let whole: u32 = whole.parse().map_err(|_| invalid())?;
        let part: u32 = format!("{part:0<3}").parse().map_err(|_| invalid())?;
        whole.checked_mul(1000).and_then(|millis| millis.checked_add(part)).map(Self).ok_or_else(invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_reads_what_people_write() {
        for (text, bytes) in [("256M", 256 * MIB), ("256MiB", 256 * MIB), ("1g", GIB), ("512k", 512 * KIB), ("7", 7)] {
            assert_eq!(text.parse(), Ok(MemoryBytes(bytes)), "{text}");
        }
        assert_eq!(["1.5G", "1T"].map(str::parse), [1536, 1024 * 1024].map(|mib| Ok(MemoryBytes::mib(mib))));
        for bad in ["", "M", "1.5", "1.5.1G", "-1", "1P", "99999999999G"] {
            assert!(bad.parse::<MemoryBytes>().is_err(), "{bad}");
        }
    }

    #[test]
    fn memory_prints_short() {
        assert_eq!(MemoryBytes::mib(256).to_string(), "256M");
        assert_eq!(MemoryBytes(GIB).to_string(), "1G");
        assert_eq!(MemoryBytes(GIB + MIB).to_string(), "1025M");
    }

    #[test]
    fn cpu_is_given_in_cores_or_millicores() {
        for (text, millis) in [("0.5", 500), ("2", 2000), ("1.25", 1250), ("250m", 250), ("0.125", 125)] {
            assert_eq!(text.parse(), Ok(CpuMillis(millis)), "{text}");
        }
        for bad in ["", "-1", "half", ".5", "1.", "1.2345", "1e3", "9999999"] {
            assert!(bad.parse::<CpuMillis>().is_err(), "{bad}");
        }
    }
}
