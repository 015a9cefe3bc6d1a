//! `pontoon host list`: the machines with an agent.

use pontoon_api::states::HostRuntime;
use pontoon_api::{Host, call};
use pontoon_model::{Architecture, MEMORY_CGROUP_OFF};

use crate::labels;
use crate::output::{self, table};
use crate::session::Session;

pub async fn run(session: &Session) -> anyhow::Result<()> {
    Ok(output::print(session.format, &session.client.send(call::list_hosts()).await?, |hosts| list(hosts))?)
}

fn list(hosts: &[Host]) -> String {
    let row = |host: &Host| {
        [
            host.name.to_string(),
            host.site.to_string(),
            host.state.to_string(),
            host.runtime.to_string(),
            host.architecture.as_ref().map(Architecture::to_string).unwrap_or_default(),
            format!("{}/{}", host.memory_used, host.memory),
            host.cpu.to_string(),
            host.servos.to_string(),
            labels::words(&host.labels),
        ]
    };
    let mut text =
        table(["NAME", "SITE", "STATE", "RUNTIME", "ARCH", "MEMORY", "CPU", "SERVOS", "LABELS"], hosts.iter().map(row));
    // The process runtime never enforces limits, so a warning would not help.
    for host in hosts.iter().filter(|host| !host.limits_enforced && host.runtime == HostRuntime::Docker) {
        text.push_str(&format!(
            "\nwarning: on {}, servos may use more memory than their limit: {MEMORY_CGROUP_OFF}",
            host.name
        ));
    }
    for (host, why) in hosts.iter().filter_map(|host| Some((host, host.open_ports.as_ref()?))) {
        text.push_str(&format!(
            "\nwarning: everybody can connect to the apps on {}, bypassing the balancers: {why}",
            host.name
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use pontoon_model::{CpuMillis, MemoryBytes};

    use super::*;

    fn host() -> Host {
        Host {
            name: "host-east".parse().unwrap(),
            site: "dev.east".parse().unwrap(),
            state: "up".into(),
            runtime: "docker".into(),
            memory: MemoryBytes::mib(4096),
            memory_used: MemoryBytes::mib(512),
            cpu: CpuMillis(2000),
            servos: 2,
            limits_enforced: true,
            set_aside: Vec::new(),
            open_ports: None,
            architecture: Some("arm64".parse().unwrap()),
            labels: [("disk".into(), "ssd".into())].into_iter().collect(),
        }
    }

    #[test]
    fn hosts_show_used_and_whole_memory() {
        expect![[r#"
            NAME        SITE       STATE   RUNTIME   ARCH    MEMORY    CPU   SERVOS   LABELS
            host-east   dev.east   up      docker    arm64   512M/4G   2.0   2        disk=ssd"#]]
        .assert_eq(&list(&[host()]));
    }

    #[test]
    fn there_is_a_warning_for_a_kernel_without_memory_limits() {
        let pi = Host { limits_enforced: false, ..host() };
        let text = list(&[pi.clone(), Host { runtime: "process".into(), ..pi }]);
        assert_eq!(text.matches("warning: on host-east,").count(), 1, "{text}");
        assert!(text.contains("cgroup_enable=memory") && text.contains("/boot/firmware/cmdline.txt"), "{text}");
    }

    #[test]
    fn there_is_a_warning_for_a_host_with_open_ports() {
        let text = list(&[host(), Host { open_ports: Some("iptables is not there".into()), ..host() }]);
        let warning =
            "warning: everybody can connect to the apps on host-east, bypassing the balancers: iptables is not there";
        assert!(text.ends_with(warning) && text.matches("warning").count() == 1, "{text}");
    }
}
