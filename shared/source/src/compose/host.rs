//! The keys of a service that ask for something of its host, which needs a grant.

use anyhow::{bail, ensure};
use pontoon_model::Confinement;

use super::{Node, Service};

/// What Docker gives every container.
const USUAL_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";

pub(super) fn capability(name: &str) -> String {
    name.to_ascii_uppercase().trim_start_matches("CAP_").to_owned()
}

impl Service {
    /// After the options of its container.
    pub(super) fn add_host_access(&mut self, node: &mut Node) -> anyhow::Result<()> {
        let added: Vec<String> = node.take("cap_add").texts()?.iter().map(|name| capability(name)).collect();
        let is_usual = |name: &str| USUAL_CAPABILITIES.split(' ').any(|usual| usual == name);
        self.host.capabilities = added.iter().filter(|name| !is_usual(name)).cloned().collect();
        // Instead of dropping all and adding some again, which would need a grant.
        let dropped = self.container["cap_drop"].as_array().into_iter().flatten().filter_map(|name| name.as_str());
        let dropped = dropped.flat_map(|name| if name == "ALL" { USUAL_CAPABILITIES } else { name }.split(' '));
        self.container["cap_drop"] = dropped.filter(|name| !added.iter().any(|added| added == name)).collect();
        for mut device in node.take("devices").items() {
            let text = device.take_or_self("source").required()?;
            let mut parts = text.split(':');
            let (source, target) =
                (parts.next().unwrap_or_default(), parts.next().filter(|path| path.starts_with('/')));
            let target = device.take("target").text()?.unwrap_or(target.unwrap_or(source).to_owned());
            self.host.devices.insert(target.trim_end_matches('/').into(), source.trim_end_matches('/').into());
        }
        self.host.privileged = node.take("privileged").parsed()?.unwrap_or(false);
        self.host.gpus |=
            node.take("gpus").is_set() || node.value["runtime"] == "nvidia" && node.take("runtime").is_set();
        if let Some(mode) = node.take("pid").text()? {
            ensure!(mode == "host", "{}.pid can only be host; remove it", node.path);
            self.host.pid = true;
        }
        self.add_security_options(node.take("security_opt"))
    }

    fn add_security_options(&mut self, options: Node) -> anyhow::Result<()> {
        let path = options.path.clone();
        for option in options.texts()? {
            match option.split_once([':', '=']).unwrap_or((&option, "true")) {
                ("no-new-privileges", value) => self.container["new_privileges"] = (value == "false").into(),
                (kind, "unconfined" | "disable") if Confinement::named(kind).is_some() => {
                    self.host.unconfined.extend(Confinement::named(kind));
                }
                _ => bail!("{path}: {option} is not supported; remove it"),
            }
        }
        Ok(())
    }
}

/// Whether the service has the network of its host.
pub(super) fn has_host_network(node: &mut Node, notes: &mut Vec<String>) -> anyhow::Result<bool> {
    let mode = node.take("network_mode");
    match mode.text()?.as_deref() {
        None => return Ok(false),
        Some("bridge" | "default") => {
            notes.push(format!("{} is ignored: the service is on the network of its project", mode.path));
            return Ok(false);
        }
        Some("host") => {}
        Some(other) => {
            bail!("{} {other} is not supported; remove it, since services reach each other by name", mode.path)
        }
    }
    notes.push(format!("{} is reached at the address of its host, not through a balancer or by its name", node.path));
    node.take("ports");
    Ok(true)
}
