//! `install.sh` and `pontoon setup`, typed on the spare server.

use anyhow::Result;
use pontoon_testbed::lab::Site::{A, C, D};

use super::{AT_HOME, Journey, UNTOUCHED, WRONG_SUM};

const JOIN: &str = "pontoon setup --join - </root/token";

impl Journey<'_> {
    pub(super) fn the_script_checks_its_download(&self) -> Result<()> {
        let Self { servers, laptop, release, sum, .. } = self;
        let (server, install) = (servers.on(D), "sh -s </root/install.sh --");
        server.refuses(format!("{install} {release}"), "could be changed in transit")?;
        server.refuses(format!("{install} {release} {WRONG_SUM}"), "SHA256SUMS has the SHA-256")?;
        laptop.ok("cd /srv/release; mkdir damaged; cp SHA256SUMS *.deb damaged; truncate -s +1 damaged/*.deb")?;
        server.refuses(format!("{install} {release}/damaged {sum}"), ".deb has the SHA-256")?;
        server.ok(UNTOUCHED)?;
        server.ok(format!("curl -sSf {release}/install.sh | sh -s {release} {sum}"))
    }

    pub(super) fn setup_makes_another_cluster(&self) -> Result<()> {
        let (laptop, server, d) = (self.laptop, self.servers.on(D), self.root_at(D));
        for _ in 0..2 {
            server.ok("pontoon setup --base-domain other.test")?;
        }
        server.prints("pontoon host list | grep -cw up", "1")?;
        laptop.refuses(format!("pontoon machine add {d}"), "of another cluster")?;
        laptop.refuses(format!("pontoon machine add {d} --new-cluster"), "already belongs to a cluster")?;
        // So the token names c first.
        self.make_leader(C)?;
        server.write("/root/token", &laptop.output("pontoon machine token --site south")?)?;
        server.refuses(JOIN, "of another cluster")?;

        laptop.ok("mkdir -p /root/other/pontoon")?;
        laptop.write("/root/other/pontoon/config.toml", &server.read("/root/.config/pontoon/config.toml")?)?;
        let remove = format!("XDG_CONFIG_HOME=/root/other pontoon machine remove d --address {d}");
        laptop.refuses(&remove, "add --destroy-cluster")?;
        laptop.ok(remove + " --destroy-cluster")?;
        server.ok(UNTOUCHED)
    }

    pub(super) fn setup_joins(&self) -> Result<()> {
        let (laptop, server) = (self.laptop, self.servers.on(D));
        self.install_by_script(D)?;
        // In d's own network, something else has the private address of c.
        server.ok(format!("ip address add {AT_HOME}/32 dev lo"))?;
        server.ok(format!("systemd-run --unit stranger python3 -m http.server --bind {AT_HOME} 7710"))?;
        server.until(format!("curl -sSf http://{AT_HOME}:7710/"))?;
        server.says(JOIN, &["d is up in site south: agent"])?;
        server.ok(format!("systemctl stop stranger; ip address delete {AT_HOME}/32 dev lo"))?;

        // As after a power cut between the certificate and the configuration.
        server.ok("systemctl stop pontoon-agent; rm /var/lib/pontoon/agent/config.toml")?;
        server.ok(JOIN)?;
        laptop.refuses(format!("pontoon machine remove d --address {}", self.root_at(A)), "is machine a, not d")?;
        laptop.ok("pontoon machine remove d --no-ssh")
    }
}
