//! The command that starts a role, which `init`, `join` and `restore` print at their end.

use std::fs;
use std::path::Path;

use pontoon_kit::Role;

/// Where the Debian package and the archive install their systemd units.
const UNITS: [&str; 2] = ["/usr/lib/systemd/system", "/usr/local/lib/systemd/system"];

/// The command that starts `role` with `config`: `systemctl` if an installed unit uses this configuration, else
/// `pontoon ROLE`.
pub(crate) fn command(role: Role, config: &Path) -> String {
    let unit = format!("pontoon-{role}");
    let uses_config = |folder: &str| uses(&Path::new(folder).join(format!("{unit}.service")), config);
    if UNITS.into_iter().any(uses_config) {
        format!("systemctl enable --now {unit}")
    } else {
        format!("pontoon {role} --config {}", config.display())
    }
}

/// Whether the file `unit` starts Pontoon with `config`, or with a link to it.
fn uses(unit: &Path, config: &Path) -> bool {
    let unit = fs::read_to_string(unit).unwrap_or_default();
    let started = unit.lines().find_map(|line| line.strip_prefix("ExecStart=")?.split_once(" --config "));
    let named = started.and_then(|(_, named)| fs::canonicalize(named).ok());
    named.is_some_and(|named| fs::canonicalize(config).is_ok_and(|config| config == named))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_uses_the_configuration_that_it_names() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let (unit, config, link) = (path("pontoon-agent.service"), path("config.toml"), path("agent.toml"));
        assert!(!uses(&unit, &config), "there is no unit");
        let named = format!("[Service]\nExecStart=/usr/bin/pontoon agent --config {}\n", link.display());
        fs::write(&unit, named).unwrap();
        assert!(!uses(&unit, &config), "its link leads nowhere");
        fs::write(&config, "").unwrap();
        fs::write(path("other.toml"), "").unwrap();
        std::os::unix::fs::symlink(&config, &link).unwrap();
        assert!(uses(&unit, &config));
        assert!(!uses(&unit, &path("other.toml")));
    }
}
