//! The commands of `pontoon backup`, and what happens to a target.

use pontoon_core::command::*;

use super::*;
use pontoon_simulator::cluster::target::Target;

const URLS: [&str; 2] = ["s3://backups/home", "/mnt/backups"];

/// As the handler does: the passphrase stays as long as backups are on.
pub fn target_at(cluster: &Cluster, url: &str, bundles: bool) -> BackupTarget {
    let known = cluster.state.backups().map(|row| row.target.passphrase.clone());
    BackupTarget {
        url: url.to_owned(),
        endpoint: None,
        region: None,
        access_key: None,
        secret_key: None,
        passphrase: known.unwrap_or_else(|| cluster.new_secret()),
        every_s: 86_400,
        bundles,
        host_key: None,
    }
}

pub fn set_backups(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let target = target_at(cluster, dice.of(&URLS), !dice.one_in(5));
    cluster.request(format!("back up to {}", target.url), SetBackups { target: Some(target) })
}

pub fn end_backups(cluster: &mut Cluster, _: &mut Dice) -> Option<()> {
    cluster.state.backups()?;
    cluster.request("turn backups off", SetBackups { target: None })
}

/// The state still lists its files, and it may become the target again.
pub fn empty_former_target(cluster: &mut Cluster, dice: &mut Dice) -> Option<()> {
    let current = cluster.state.backups().map(|row| row.target.url.as_str());
    let url = dice.named(cluster.targets.keys().filter(|url| Some(url.as_str()) != current).cloned())?;
    cluster.tell(format!("{url} is emptied"));
    cluster.targets.insert(url, Target::default());
    Some(())
}
