//! `pontoon backup restore`: sets up the first controller of a cluster from a backup, with the same apps, tokens and machines.

use std::io::{self, IsTerminal, Read};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use pontoon_backup::seal::open_from;
use pontoon_controller::data::backup::{Bundles, Found, Place, Restored, SUFFIX, Target, restore};
use pontoon_kit::{Role, file};
use pontoon_model::{ControllerName, SiteName};
use serde_json::json;
use tokio::runtime::Builder;

use crate::args::Format;
use crate::backup_target::TargetArgs;
use crate::error::Usage;
use crate::output::{self, counted};
use crate::passphrase::PassphraseArgs;
use crate::role::files::{Member, toml_of};
use crate::verb::machines::fingerprint::authorities;
use crate::verb::machines::init::{ListenArgs, advertised_ip, controller_file, new_id, own_address};
use crate::verb::machines::join::{folder_of, name_or_host};
use crate::verb::machines::start;

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Backup file, or - for standard input; a folder or the URL of a backup target restores its latest state
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Whose backups to restore, if copies of the cluster have written to the target too: original, or restored-NUMBER
    #[arg(long, value_name = "NAME")]
    writer: Option<String>,
    /// Name of the controller [default: this machine's host name]
    #[arg(long)]
    name: Option<String>,
    /// Site of this machine; a site is a failure domain, such as a data centre
    #[arg(long, default_value = "main")]
    site: SiteName,
    /// Folder for keys, configuration and data; it must be empty or missing [default: /var/lib/pontoon/controller]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    listen: ListenArgs,
    #[command(flatten)]
    passphrase: PassphraseArgs,
    #[command(flatten)]
    access: TargetArgs,
}

pub fn run(args: &RestoreArgs, format: Format) -> anyhow::Result<()> {
    let name: ControllerName = name_or_host(args.name.as_deref())?;
    let folder = folder_of(args.data_dir.as_deref(), Role::Controller)?;
    let ip = advertised_ip(args.listen.advertise.as_ref(), own_address())?;
    let own = Member { id: new_id(), name, grpc: SocketAddr::new(ip, args.listen.grpc_port) };
    let names_target = args.file.to_str().is_some_and(|url| is_remote(url) && !url.ends_with(SUFFIX));
    if args.writer.is_some() && !names_target && !args.file.is_dir() {
        return Err(Usage(
            "--writer chooses among the backups in a folder or bucket; leave it out for a single backup".into(),
        )
        .into());
    }
    // Open the file before asking for the passphrase.
    // Reads a store's answers as long as the backup is read.
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.context("cannot start the asynchronous runtime")?;
    let mut latest = None;
    let source: Box<dyn Read> = if args.file == Path::new("-") {
        if io::stdin().is_terminal() {
            return Err(Usage("a backup is binary data: name a file, or pipe it in".into()).into());
        }
        Box::new(io::stdin().lock())
    } else if let Some(url) = args.file.to_str().filter(|url| is_remote(url) || args.file.is_dir()) {
        let Found { folder, name, is_latest } =
            runtime.block_on(find_in_store(url, args.writer.as_deref(), &args.access))?;
        output::note(&format!("restoring {name}{}", if is_latest { ", the latest state" } else { "" }));
        latest = is_latest.then(|| folder.clone());
        Box::new(runtime.block_on(folder.read(&name)).map_err(anyhow::Error::msg)?)
    } else {
        let file = std::fs::File::open(&args.file);
        Box::new(file.with_context(|| format!("cannot read {}", args.file.display()))?)
    };
    let passphrase = args.passphrase.for_existing_file()?;
    let input = open_from(source, passphrase.clone())?;
    let bundles = latest.map(|folder| runtime.block_on(Bundles::list(&folder, passphrase)));
    let bundles = bundles.transpose().map_err(anyhow::Error::msg)?;
    let config = toml_of(&controller_file(&own, &args.site, &args.listen, ip, std::slice::from_ref(&own)));
    let member = pontoon_consensus::Member { id: own.id, name: own.name.clone(), grpc: own.grpc };
    let restored = restore(input, bundles.as_ref(), &Place { folder: &folder, own: member }, |made| {
        let path = made.join("config.toml");
        file::replace(&path, config.as_bytes(), 0o600).map_err(|error| format!("cannot write config.toml: {error}"))?;
        pontoon_controller::Config::load(&path).map(drop).map_err(|error| error.to_string())
    })?;
    let login = login(&args.listen, ip, &folder.join("tls/ca.pem"));
    let config = folder.join("config.toml");
    let made = json!({
        "cluster": restored.manifest.cluster, "index": restored.manifest.index, "epoch": restored.epoch, "apps": restored.apps,
        "bundles": restored.bundles, "missing": restored.missing, "name": own.name, "grpc": own.grpc, "config": config,
        "login": login,
    });
    Ok(output::print(format, &made, |_| summary(&config, &own, &restored, &login))?)
}

fn is_remote(url: &str) -> bool {
    url.starts_with("s3://") || url.starts_with("sftp://")
}

/// The backup that `url` names, or the newest of that folder.
async fn find_in_store(url: &str, writer: Option<&str>, access: &TargetArgs) -> anyhow::Result<Found> {
    let (folder, name) = match url.rsplit_once('/').filter(|(_, name)| name.ends_with(SUFFIX)) {
        Some((folder, name)) => (folder.to_owned(), Some(name.to_owned())),
        None if is_remote(url) => (url.to_owned(), None),
        None => (std::path::absolute(url)?.to_string_lossy().into_owned(), None),
    };
    let target = Target::open(&folder, &access.access(&folder)?)?;
    match name {
        Some(name) => Ok(Found { folder: target, name, is_latest: false }),
        None => Ok(target.find(writer).await?),
    }
}

/// The command to log in. With a single authority its fingerprint is enough, on any machine; after or during a rotation
/// the file is needed, which has all trusted ones.
fn login(listen: &ListenArgs, ip: IpAddr, ca: &Path) -> String {
    if listen.plain_http {
        return format!("pontoon login http://{} --plain-http", listen.rest(ip));
    }
    match authorities(ca).unwrap_or_default().as_slice() {
        [one] => format!("pontoon login https://{} --fingerprint {one}", listen.rest(ip)),
        _ => format!("pontoon login https://{} --ca {}", listen.rest(ip), ca.display()),
    }
}

fn summary(config: &Path, own: &Member, restored: &Restored, login: &str) -> String {
    let Restored { manifest, bundles, missing, former, epoch, apps, with_data, has_target } = restored;
    let files = match missing {
        0 => format!("{} here", counted(*bundles, "bundle")),
        _ => format!(
            "{} here and {missing} missing: a release with a missing bundle starts no new servos \
             until a new deploy, or until a controller that has the bundle joins",
            counted(*bundles, "bundle")
        ),
    };
    let known: Vec<String> = former.iter().map(|(name, grpc)| format!("{name} {grpc}")).collect();
    let others = if former.iter().any(|(_, grpc)| *grpc == own.grpc) {
        format!("existing agents and balancers reconnect automatically: they know {}", own.grpc)
    } else {
        format!(
            "existing agents and balancers look for the controllers at {}: give this machine one of those addresses, or set \
             `controllers` in their configuration to {} and restart them",
            known.join(", "),
            own.grpc
        )
    };
    let data = match with_data {
        0 => String::new(),
        _ => format!(
            "\n\nIf the hosts are lost too, add new ones, and restore the data of {}, which `pontoon volume list` shows:\n\n    \
             pontoon volume restore --app APP\n    pontoon db restore SERVICE --latest    # without --latest for other kinds than PostgreSQL",
            counted(*with_data as u64, "app")
        ),
    };
    let backups = match has_target {
        true => {
            "\n\nIt writes its backups to a folder of its own, and deletes nothing of the former cluster. If that is gone for good, \
                 and this is no drill, run\n\n    pontoon backup take-over"
        }
        false => "",
    };
    format!(
        "restored cluster {} at index {} with {}, on controller {} at {} (epoch {epoch})\n\n  \
         {files}\n  {others}\n  the former controllers no longer belong to the cluster: their certificates are revoked\n\n\
         start it with\n\n    {}\n\nand then log in with an existing token:\n\n    {login}{data}{backups}",
        manifest.cluster,
        manifest.index,
        counted(*apps as u64, "app"),
        own.name,
        own.grpc,
        start::command(Role::Controller, config)
    )
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use pontoon_kit::Authority;

    use super::*;

    #[derive(Parser)]
    struct Listen {
        #[command(flatten)]
        listen: ListenArgs,
    }

    #[test]
    fn the_login_command_names_the_trusted_authority() {
        let folder = tempfile::tempdir().unwrap();
        let ca = folder.path().join("ca.pem");
        let line = |args: &[&str]| {
            let listen = Listen::parse_from([&["x"], args].concat()).listen;
            login(&listen, "10.0.0.5".parse().unwrap(), &ca)
        };
        let (one, other) = (Authority::create().unwrap(), Authority::create().unwrap());
        std::fs::write(&ca, one.certificate()).unwrap();
        let fingerprint = one.fingerprint().unwrap();
        assert_eq!(line(&[]), format!("pontoon login https://10.0.0.5:7700 --fingerprint {fingerprint}"));
        std::fs::write(&ca, one.certificate().to_owned() + other.certificate()).unwrap();
        assert_eq!(line(&[]), format!("pontoon login https://10.0.0.5:7700 --ca {}", ca.display()));
        assert_eq!(line(&["--plain-http", "--rest-port", "80"]), "pontoon login http://10.0.0.5:80 --plain-http");
    }
}
