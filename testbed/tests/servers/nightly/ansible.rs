//! The Ansible role, played from the test's own machine.

use std::fs::{self, OpenOptions, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use pontoon_testbed::lab::Site::{self, A, B, C, D, E, F, G};
use pontoon_testbed::lab::images::in_repository;
use pontoon_testbed::lab::servers::{Options, Servers};
use tempfile::TempDir;

use crate::servers::{processes, visit};

const BALANCER: Site = D;
const AGENT: Site = E;
const LATER_AGENT: Site = F;
const LATER_CONTROLLER: Site = G;
const APP: &str = "procfile-hello.localhost";

#[test]
fn the_role_creates_extends_and_upgrades_a_cluster() -> Result<()> {
    Servers::test(Options { sites: &[A, B, C, D, E, F, G], ..Options::default() }, |servers| {
        let mut journey = Journey::prepare(servers)?;
        journey.a_run_creates_the_cluster()?;
        journey.an_app_answers()?;
        journey.a_run_changes_nothing()?;
        journey.another_host_joins()?;
        journey.the_role_upgrades_under_load()?;
        journey.a_run_changes_nothing()?;
        journey.the_client_upgrades_under_load()?;
        journey.another_controller_joins()?;
        journey.bad_input_is_refused()?;
        journey.a_run_changes_nothing()
    })
}

struct Journey<'a> {
    servers: &'a Servers,
    /// Has the inventory, what that names, and what the role writes beside it.
    folder: TempDir,
    controllers: Vec<Site>,
    agents: Vec<Site>,
}

impl<'a> Journey<'a> {
    fn prepare(servers: &'a Servers) -> Result<Self> {
        let journey = Self { servers, folder: tempfile::tempdir()?, controllers: vec![A, B, C], agents: vec![AGENT] };
        fs::copy(servers.release.binary(), journey.file("pontoon"))?;
        fs::write(journey.file("key"), servers.laptop().read(Servers::SSH_KEY)?)?;
        fs::set_permissions(journey.file("key"), Permissions::from_mode(0o600))?;
        // The role makes an image again that is from another mirror than the server's.
        let own = r#"apt-get indextargets --format '$(REPO_URI)' | sed -En 's|(/debian)/?$|\1|p' | head -n 1"#;
        let mirror = Command::new("sh").args(["-c", &format!("printenv PONTOON_DEBIAN_MIRROR || {own}")]).output()?;
        let variable = format!("PONTOON_DEBIAN_MIRROR={}", String::from_utf8(mirror.stdout)?);
        for site in [AGENT, LATER_AGENT] {
            servers.on(site).write("/etc/environment", &variable)?;
            servers.on(site).write("/etc/sudoers.d/environment", "Defaults env_file=/etc/environment\n")?;
        }
        Ok(journey)
    }

    fn a_run_creates_the_cluster(&self) -> Result<()> {
        self.play("")?;
        let mode = fs::metadata(self.file("token"))?.permissions().mode() & 0o777;
        ensure!(mode == 0o600, "the API token has the mode {mode:o}");
        let (laptop, first) = (self.servers.laptop(), self.servers.address(A));
        laptop.copy(self.file("token"), "/root/")?;
        laptop.copy(self.file("ca.pem"), "/root/")?;
        laptop.ok(format!("pontoon login https://{first}:7700 --ca /root/ca.pem --token-stdin </root/token"))?;
        laptop.prints(r#"pontoon controller list -o json | grep -cE '"role": "(leader|voter)"'"#, "3")?;
        // It had the authority's key.
        self.servers.on(A).ok("test ! -e /var/lib/pontoon/controller/ca")
    }

    fn an_app_answers(&self) -> Result<()> {
        let (laptop, balancer) = (self.servers.laptop(), self.servers.address(BALANCER));
        laptop.ok("pontoon deploy /srv/procfile-hello")?;
        laptop.until(visit(balancer, APP))?;
        laptop.ok(format!(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout /srv/key.pem \
            -out /srv/cert.pem -days 30 -subj /CN=test -addext subjectAltName=DNS:{APP}"
        ))?;
        laptop.ok("pontoon cert add /srv/cert.pem /srv/key.pem")?;
        let curl = format!("curl -sSf -m 5 --cacert /srv/cert.pem --connect-to ::{balancer}:");
        laptop.until(format!("{curl} https://{APP}/ | grep Hello"))
    }

    fn a_run_changes_nothing(&self) -> Result<()> {
        let said = self.play("")?;
        let mut counts = said.split_whitespace().filter_map(|word| word.strip_prefix("changed=")).peekable();
        ensure!(counts.peek().is_some() && counts.all(|count| count == "0"), "the run has changed something:\n{said}");
        Ok(())
    }

    fn another_host_joins(&mut self) -> Result<()> {
        self.agents.push(LATER_AGENT);
        self.play(&format!("--limit {LATER_AGENT}"))?;
        self.servers.laptop().ok(format!(r#"pontoon host list -o json | grep '"name": "{LATER_AGENT}"'"#))
    }

    fn the_role_upgrades_under_load(&self) -> Result<()> {
        self.change_binary()?;
        self.without_a_failed_request(|| self.play("").map(drop))
    }

    fn the_client_upgrades_under_load(&self) -> Result<()> {
        let (laptop, sites) = (self.servers.laptop(), [A, B, C, BALANCER, AGENT, LATER_AGENT]);
        // The cluster's names are those that SSH knows.
        let hosts = sites.map(|site| format!("Host {site}\n    HostName {}\n", self.servers.address(site)));
        laptop.write("/root/ssh", &format!("User op\nStrictHostKeyChecking accept-new\n{}", hosts.concat()))?;
        self.change_binary()?;
        laptop.copy(self.file("pontoon"), "/srv/")?;
        self.without_a_failed_request(|| laptop.ok("pontoon upgrade /srv/pontoon --ssh 'ssh -F /root/ssh'"))?;
        let sum = laptop.output("sha256sum </srv/pontoon")?;
        for site in sites {
            self.servers.on(site).prints("sha256sum </usr/local/bin/pontoon", &sum)?;
        }
        // This run restarts what was upgraded without the role.
        self.play("").map(drop)
    }

    fn another_controller_joins(&mut self) -> Result<()> {
        let servers = self.servers;
        let running = || {
            Result::<Vec<_>>::from_iter([A, B, C].map(|site| servers.on(site).output(processes("pontoon-controller"))))
        };
        let before = running()?;
        self.controllers.push(LATER_CONTROLLER);
        self.play("")?;
        ensure!(running()? == before, "the other controllers were restarted");
        servers.laptop().ok(format!(r#"pontoon controller list -o json | grep '"name": "{LATER_CONTROLLER}"'"#))
    }

    fn bad_input_is_refused(&mut self) -> Result<()> {
        self.refuses("--limit a -e pontoon_rest_tls=tls", "pontoon_rest_tls is cluster, files or none")?;
        let needs = "needs pontoon_binary (a path on this machine), pontoon_site";
        self.refuses(&format!("--limit {AGENT} -e pontoon_address=worker-1"), needs)?;
        self.refuses(&format!("--limit {AGENT} -e pontoon_memory=much"), "memory = ")?;
        self.controllers.insert(0, LATER_AGENT);
        self.refuses(&format!("--limit {LATER_AGENT}"), "would begin a new cluster, but")?;
        self.controllers.remove(0);
        Ok(())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The role compares checksums.
    fn change_binary(&self) -> Result<()> {
        Ok(OpenOptions::new().append(true).open(self.file("pontoon"))?.write_all(b"another")?)
    }

    /// Sends one request after another meanwhile, each on a new connection.
    fn without_a_failed_request(&self, action: impl FnOnce() -> Result<()>) -> Result<()> {
        self.servers.laptop().repeats_during(visit(self.servers.address(BALANCER), APP), action)
    }

    fn play(&self, arguments: &str) -> Result<String> {
        let (has_succeeded, said) = self.try_to_play(arguments)?;
        ensure!(has_succeeded, "the playbook has failed:\n{said}");
        Ok(said)
    }

    fn refuses(&self, arguments: &str, sentence: &str) -> Result<()> {
        let (has_succeeded, said) = self.try_to_play(arguments)?;
        // Ansible folds and escapes what it prints.
        let unfolded = Vec::from_iter(said.replace('\\', " ").split_whitespace()).join(" ");
        ensure!(!has_succeeded && unfolded.contains(sentence), "it is not refused with {sentence:?}:\n{said}");
        Ok(())
    }

    fn try_to_play(&self, arguments: &str) -> Result<(bool, String)> {
        eprintln!("ansible-playbook site.yml {arguments}");
        fs::write(self.file("inventory.yml"), self.inventory())?;
        let script = format!(r#"exec 2>&1; timeout 900 "$(../hack/ansible.sh)" -i "$0" site.yml {arguments}"#);
        let mut shell = Command::new("sh");
        shell.current_dir(in_repository("ansible")).env("ANSIBLE_CONFIG", in_repository("ansible/ansible.cfg"));
        let output = shell.args(["-c", &script]).arg(self.file("inventory.yml")).output()?;
        Ok((output.status.success(), String::from_utf8(output.stdout)?))
    }

    fn inventory(&self) -> String {
        let group = |sites: &[Site]| sites.iter().map(|site| self.entry(*site)).collect::<Vec<_>>().join(", ");
        let [controllers, balancers, agents] = [&self.controllers[..], &[BALANCER], &self.agents].map(group);
        let folder = self.folder.path().display();
        format!(
            "
all:
  vars:
    ansible_user: op
    ansible_ssh_private_key_file: {folder}/key
    ansible_ssh_common_args: -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null
    ansible_control_path_dir: {folder}
    ansible_python_interpreter: /usr/bin/python3
    pontoon_binary: {folder}/pontoon
    pontoon_cluster: test
    pontoon_images: [base]
    pontoon_https_listen: 0.0.0.0:443
  children:
    controllers: {{ hosts: {{ {controllers} }} }}
    balancers: {{ hosts: {{ {balancers} }} }}
    agents: {{ hosts: {{ {agents} }} }}
"
        )
    }

    fn entry(&self, site: Site) -> String {
        let place = match site {
            B => "aws.us-east-1a",
            C | LATER_AGENT => "home.attic",
            LATER_CONTROLLER => "home.cellar",
            _ => "do.nyc3",
        };
        let address = self.servers.address(site);
        let mut variables = format!("ansible_host: {address}, pontoon_address: {address}, pontoon_site: {place}");
        if self.controllers.contains(&site) {
            variables += &format!(", pontoon_controller_id: {}", site as u8 + 1);
        }
        format!("{site}: {{ {variables} }}")
    }
}
