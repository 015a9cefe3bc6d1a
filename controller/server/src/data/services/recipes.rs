//! The sources of the services that come with Pontoon, from `images/services`.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use pontoon_api::builds::source::MAX_PACKED;
use pontoon_api::data::services::Kind;
use pontoon_core::level;
use pontoon_model::{Digest, Failover, PostgresVersion, ServiceSettings, ServiceSetup};

use crate::blobs::BlobStore;
use crate::rest::error::{ApiError, ApiResult};

/// An empty file that tells built-in sources from adapted copies.
const MARK: &str = "built-in";
/// The sources of feature level 4 have no mark. These are the digests of their `pontoon.toml` followed by their `service.sh`.
const UNMARKED: [&str; 4] = ["659e7f23d484", "60c83b509abd", "f85ebeff6961", "23a87254b253"];
/// In bytes; more than any file of a recipe has.
const MAX_FILE: u64 = 64 * 1024;

/// Among the packages, it makes `images/postgres.sh` take Debian's version, too, from PostgreSQL's repository.
const POSTGRES_REPOSITORY: &str = "pgdg-repository";

/// What differs between the services of one kind.
#[derive(Debug, Default)]
pub(crate) struct Additions {
    pub(crate) packages: Vec<String>,
    /// `[build] refresh`
    pub(crate) refresh: Option<String>,
    /// Set if its volume has a replica.
    pub(crate) replica: Option<Failover>,
    /// All packages of PostgreSQL are taken for this one.
    pub(crate) version: Option<PostgresVersion>,
    pub(crate) revision: Option<u32>,
    /// See [`needs_postgres_repository`].
    pub(crate) needs_repository: bool,
}

impl Additions {
    pub(crate) fn add_extensions(&mut self, kind: Kind, extensions: &[String]) -> Result<(), String> {
        for name in extensions {
            if kind.name != ServiceSettings::POSTGRES {
                return Err(format!("only PostgreSQL has extensions, and this is {}", kind.name));
            }
            let package = match name.as_str() {
                "postgis" => "postgresql-17-postgis-3".to_owned(),
                "vector" => "postgresql-17-pgvector".to_owned(),
                name => format!("postgresql-17-{name}"),
            };
            self.packages.push(package);
            pontoon_api::manifest::check_packages(&self.packages).map_err(|_| {
                format!(
                    "{name:?} is not the NAME of a package postgresql-VERSION-NAME, such as postgis or cron. The extensions \
                     that come with PostgreSQL, such as pg_trgm, need only CREATE EXTENSION"
                )
            })?;
        }
        Ok(())
    }

    fn applied_to(&self, manifest: &str) -> String {
        let version = self.version.unwrap_or(PostgresVersion::DEFAULT);
        let repository = (self.needs_repository && version == PostgresVersion::DEFAULT).then_some(POSTGRES_REPOSITORY);
        let packages = self.packages.iter().map(String::as_str).chain(repository);
        let packages: String = packages.map(|name| format!("{:?}, ", version.counterpart(name))).collect();
        let manifest = manifest.replace("postgresql-17", &format!("postgresql-{version}"));
        let revision = self.revision.map(|number| format!("revision = {number}\n")).unwrap_or_default();
        let manifest = manifest.replacen("[service]\n", &format!("[service]\n{revision}"), 1);
        let refresh = self.refresh.as_ref().map(|label| format!("refresh = {label:?}\n")).unwrap_or_default();
        let manifest = manifest.replacen("packages = [", &format!("packages = [{packages}"), 1);
        let replica =
            self.replica.map(|failover| format!("replicas = 2\nfailover = \"{failover}\"\n")).unwrap_or_default();
        let manifest = manifest.replacen("[volumes]\n", &format!("[volumes]\n{replica}"), 1);
        manifest.replacen("[build]\n", &format!("[build]\n{refresh}"), 1)
    }
}

/// Whether data that a server with these packages has had must stay on PostgreSQL's repository. Its extensions are
/// newer than Debian's, and cannot be downgraded.
pub(super) fn needs_postgres_repository<'a>(
    feature_level: u32,
    packages: impl IntoIterator<Item = &'a String>,
) -> bool {
    let is_from_there = |name: &String| {
        let version = PostgresVersion::split(name).map(|(version, _)| version);
        name == POSTGRES_REPOSITORY || version.is_some_and(|version| version != PostgresVersion::DEFAULT)
    };
    // Earlier agents would look for a package of that name.
    feature_level >= level::SAFE_DEFAULTS && packages.into_iter().any(is_from_there)
}

/// The other packages of an adapted recipe may not exist for the built-in one.
pub(super) fn extension_packages(setup: &ServiceSetup) -> impl Iterator<Item = &String> {
    setup.packages.iter().filter(|name| PostgresVersion::split(name).is_some_and(|(_, rest)| !rest.is_empty()))
}

/// Whether a source, which is a tar.gz, is a recipe of this version or of an earlier one.
pub(crate) fn is_built_in(source: impl Read) -> io::Result<bool> {
    has_recipe(GzDecoder::new(source), "")
}

/// The same for the bundle that was built from it.
pub(crate) fn is_bundle_built_in(bundle: impl Read) -> io::Result<bool> {
    has_recipe(zstd::Decoder::new(bundle)?, "app")
}

fn has_recipe(tar: impl Read, folder: &str) -> io::Result<bool> {
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(tar).entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        if let Some(name) =
            [MARK, "pontoon.toml", "service.sh"].into_iter().find(|name| path == Path::new(folder).join(name))
        {
            entry.take(MAX_FILE).read_to_end(files.entry(name).or_insert_with(Vec::new))?;
        }
    }
    let has_mark = files.contains_key(MARK);
    Ok(has_mark || UNMARKED.contains(&&*Digest::of(&files.into_values().flatten().collect::<Vec<u8>>()).short()))
}

/// Files, each with its name.
pub(crate) struct Recipe(&'static [(&'static str, &'static str)]);

macro_rules! recipe {
    ($kind:literal $(, $more:literal)*) => {
        Recipe(&[
            ("common.sh", include_str!("../../../../../images/services/common.sh")),
            recipe!(@file $kind, "pontoon.toml"),
            recipe!(@file $kind, "service.sh"),
            $(recipe!(@file $kind, $more),)*
        ])
    };
    (@file $kind:literal, $name:literal) => {
        ($name, include_str!(concat!("../../../../../images/services/", $kind, "/", $name)))
    };
}

impl Recipe {
    pub(crate) fn of(kind: Kind) -> Self {
        match kind.name {
            "postgres" => recipe!(
                "postgres",
                "postgres.sh",
                "member.sh",
                "backup.sh",
                "settings.sh",
                "accounts.sql",
                "database.sql",
                "hand-over.sql",
                "reindex.sql",
                "collations.sql",
                "transfer.sh",
                "upgrade.sh",
                "extensions.sh",
                "adapt-dump.pl"
            ),
            "mariadb" => recipe!("mariadb", "mariadb.sh", "transfer.sh"),
            "valkey" => recipe!("valkey", "transfer.sh"),
            _ => recipe!("mongodb", "Dockerfile"),
        }
    }

    pub(super) async fn store(&self, store: &BlobStore, additions: &Additions) -> ApiResult<Digest> {
        let mut incoming = store.begin(MAX_PACKED).await?;
        incoming.write(&self.pack(additions).map_err(|error| ApiError::internal(&error))?).await?;
        Ok(incoming.keep(None).await?.digest)
    }

    /// A tar.gz, as if it had been uploaded.
    pub(crate) fn pack(&self, additions: &Additions) -> io::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (name, text) in self.0.iter().chain(&[(MARK, "")]) {
            let text = if *name == "pontoon.toml" { additions.applied_to(text) } else { (*text).to_owned() };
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
            let source = Recipe::of(kind).pack(&Additions::default()).unwrap();
            assert!(is_built_in(&source[..]).unwrap());
            let detected = detect(&inspect(&source[..]).unwrap(), &Default::default()).unwrap();
            let service = detected.settings.service.unwrap();
            assert_eq!((&*service.kind, &*service.variable), (kind.name, kind.variable));
            assert_eq!(detected.processes.keys().map(|name| name.as_str()).collect::<Vec<_>>(), ["server"]);
        }
    }

    /// The variable with which MongoDB's recipe runs its programs on a kernel.
    fn tunables_of_mongodb(kernel: &str) -> String {
        let (folder, source) = (tempfile::tempdir().unwrap(), Recipe::of(Kind::named("mongodb").unwrap()));
        let source = source.pack(&Additions::default()).unwrap();
        tar::Archive::new(GzDecoder::new(&source[..])).unpack(&folder).unwrap();
        let script = format!("uname() {{ echo {kernel}; }}; mongosh() {{ printenv GLIBC_TUNABLES; }}; . ./service.sh");
        let mut shell = std::process::Command::new("bash");
        // As in the image.
        shell.env("GLIBC_TUNABLES", "glibc.pthread.rseq=0").env("SERVICE_PASSWORD", "secret");
        let output = shell.current_dir(&folder).args(["-c", &script, "bash", "check"]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn mongodb_has_no_per_cpu_caches_on_the_kernels_where_they_crash() {
        for kernel in ["5.15.0-91-generic", "6.8.0-45-generic", "6.18.9+deb14-amd64"] {
            assert_eq!(tunables_of_mongodb(kernel), "glibc.pthread.rseq=0\n", "{kernel}");
        }
        for kernel in ["6.19.0", "7.0.0-14-generic", "10.1.2"] {
            assert_eq!(tunables_of_mongodb(kernel), "glibc.pthread.rseq=1\n", "{kernel}");
        }
    }

    #[test]
    fn a_service_that_was_upgraded_to_debians_version_stays_on_postgresqls_repository() {
        let updated = |feature_level, packages: &str, version| {
            let packages = Vec::from_iter(packages.split(',').map(str::to_owned));
            let needs_repository = needs_postgres_repository(feature_level, &packages);
            let version = Some(PostgresVersion(version));
            let additions = Additions { packages, needs_repository, version, ..Additions::default() };
            let source = Recipe::of(Kind::named("postgres").unwrap()).pack(&additions).unwrap();
            let runtime = detect(&inspect(&source[..]).unwrap(), &Default::default()).unwrap().settings.runtime;
            Vec::from_iter(runtime.unwrap().packages()).join(",")
        };
        let (level, of_debian) = (level::SAFE_DEFAULTS, "locales-all,postgresql-17,postgresql-17-pgvector");
        let upgraded = updated(level, "postgresql-16", 17);
        assert_eq!(upgraded, "locales-all,pgdg-repository,postgresql-17,postgresql-17-pgvector");
        assert_eq!(updated(level, &upgraded, 17), upgraded);
        assert_eq!(updated(level, of_debian, 17), of_debian);
        assert_eq!(updated(level, "postgresql-16", 16), of_debian.replace("17", "16"));
        assert_eq!(updated(level - 1, "postgresql-16", 17), of_debian);
    }

    #[test]
    fn an_extension_or_a_refresh_leads_to_other_images() {
        let kind = Kind::named("postgres").unwrap();
        let runtime = |additions: &Additions| {
            let source = Recipe::of(kind).pack(additions).unwrap();
            detect(&inspect(&source[..]).unwrap(), &Default::default()).unwrap().settings.runtime.unwrap()
        };
        let mut additions = Additions::default();
        let plain = runtime(&additions);
        additions.add_extensions(kind, &["vector".into()]).unwrap();
        assert_eq!(runtime(&additions), plain);
        additions.add_extensions(kind, &["postgis".into()]).unwrap();
        assert!(runtime(&additions).packages().any(|name| name == "postgresql-17-postgis-3"));
        additions.version = Some(PostgresVersion(15));
        let packages = "locales-all,postgresql-15,postgresql-15-pgvector,postgresql-15-postgis-3";
        assert_eq!(runtime(&additions).to_string(), format!("procfile-13,{packages}"));
        let refreshed = runtime(&Additions { refresh: Some("2026-12-24-18".into()), ..Additions::default() });
        assert!(refreshed.packages().eq(plain.packages()) && refreshed.run_image() != plain.run_image());

        assert!(additions.add_extensions(kind, &["pg_trgm".into()]).unwrap_err().contains("only CREATE EXTENSION"));
        assert!(Additions::default().add_extensions(Kind::named("valkey").unwrap(), &["postgis".into()]).is_err());
    }
}
