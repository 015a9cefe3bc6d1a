//! `pontoon controller fingerprint`: the fingerprint of the cluster's authority, for `pontoon login --fingerprint`.
//! Read from the controller's disk, so that it works before anybody is logged in.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use pontoon_kit::Role;
use pontoon_model::Digest;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde_json::json;

use super::join::folder_of;
use crate::args::Format;
use crate::output;

/// Arguments of `controller fingerprint`.
#[derive(Debug, Args)]
pub struct FingerprintArgs {
    /// Folder of this controller's keys and configuration [default: /var/lib/pontoon/controller]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Prints the fingerprint of the current authority.
pub fn run(args: &FingerprintArgs, format: Format) -> anyhow::Result<()> {
    let ca = folder_of(args.data_dir.as_deref(), Role::Controller)?.join("tls/ca.pem");
    let all = authorities(&ca).with_context(|| {
        format!(
            "cannot read {}; run this on a controller's machine, with --data-dir if it does not use the default folder",
            ca.display()
        )
    })?;
    // During a rotation there are two, the newer one last.
    let current = all.last().with_context(|| format!("{} contains no certificate", ca.display()))?;
    Ok(output::print(format, &json!({ "fingerprint": current }), |_| current.to_string())?)
}

/// The fingerprints of the authorities in a PEM file, in its order.
pub(crate) fn authorities(ca: &Path) -> std::io::Result<Vec<Digest>> {
    let pem = fs::read(ca)?;
    Ok(CertificateDer::pem_slice_iter(&pem).filter_map(Result::ok).map(|one| Digest::of(&one)).collect())
}
