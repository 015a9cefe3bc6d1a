//! The sources of the services that come with Pontoon, from `images/services`.

use std::io;

use flate2::Compression;
use flate2::write::GzEncoder;
use pontoon_api::services::Kind;

/// Files, each with its name.
pub(crate) struct Recipe(&'static [(&'static str, &'static str)]);

macro_rules! recipe {
    ($kind:literal $(, $more:literal)*) => {
        Recipe(&[
            ("common.sh", include_str!("../../../../images/services/common.sh")),
            recipe!(@file $kind, "pontoon.toml"),
            recipe!(@file $kind, "service.sh"),
            $(recipe!(@file $kind, $more),)*
        ])
    };
    (@file $kind:literal, $name:literal) => {
        ($name, include_str!(concat!("../../../../images/services/", $kind, "/", $name)))
    };
}

impl Recipe {
    pub(crate) fn of(kind: Kind) -> Self {
        match kind.name {
            "postgres" => recipe!("postgres", "postgres.sh"),
            "mariadb" => recipe!("mariadb"),
            "valkey" => recipe!("valkey"),
            _ => recipe!("mongodb", "Dockerfile"),
        }
    }

    /// A tar.gz, as if it had been uploaded.
    pub(crate) fn pack(&self) -> io::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (name, text) in self.0 {
            let mut header = tar::Header::new_gnu();
            header.set_mode(0o644);
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, name, text.as_bytes())?;
        }
        archive.into_inner()?.finish()
    }
}

#[cfg(test)]
mod tests {
    use pontoon_source::{detect, inspect};

    use super::*;

    #[test]
    fn every_recipe_is_a_service_without_a_public_process() {
        for kind in Kind::ALL {
            let source = Recipe::of(kind).pack().unwrap();
            let detected = detect(&inspect(&source[..]).unwrap(), &Default::default()).unwrap();
            let service = detected.settings.service.unwrap();
            assert_eq!((&*service.kind, &*service.variable), (kind.name, kind.variable));
            assert_eq!(detected.processes.keys().map(|name| name.as_str()).collect::<Vec<_>>(), ["server"]);
        }
    }
}
