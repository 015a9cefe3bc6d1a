//! The balancer, HAProxy and nginx in front of an upstream nginx, each configured for speed as users would do it.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_balancer::{Balancer, Config};
use pontoon_kit::{Authority, Role};
use pontoon_model::{
    Certificate, CertificateOrigin, Digest, EdgeEntry, EdgeTable, Route, RouteServo, RouteTable, RouteVersion, Secret,
    ServoId, Timestamp,
};

use super::{clients, names, scheduled, table};
use crate::ports;

/// Size of the body of the small answers.
pub(super) const SMALL: usize = 1_024;
const LARGE: u64 = 10 * 1024 * 1024;
const START: Duration = Duration::from_secs(20);

pub(super) struct Proxy {
    pub(super) name: &'static str,
    pub(super) plain: SocketAddr,
    pub(super) tls: SocketAddr,
    pub(super) child: Child,
}

impl Proxy {
    /// Processor time of the process and its children.
    pub(super) fn cpu(&self) -> Result<Duration> {
        self.processes()?.into_iter().map(scheduled).sum()
    }

    pub(super) fn processes(&self) -> Result<Vec<u32>> {
        processes(self.child.id())
    }
}

/// The ids of a process's descendants, followed by its own.
fn processes(pid: u32) -> Result<Vec<u32>> {
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    let mut all = Vec::new();
    for child in children.split_whitespace() {
        all.extend(processes(child.parse()?)?);
    }
    all.push(pid);
    Ok(all)
}

impl Drop for Proxy {
    fn drop(&mut self) {
        stop(&mut self.child);
    }
}

/// All three proxies, and their upstreams.
pub(super) struct Proxies {
    pub(super) all: [Proxy; 3],
    pub(super) upstreams: Vec<Upstream>,
}

/// An upstream nginx; none once it is killed.
pub(super) struct Upstream(Option<Child>);

impl Upstream {
    /// Kills it and its worker with SIGKILL; first the master process, as it would start another worker.
    pub(super) fn kill(&mut self) -> Result<()> {
        let Some(mut child) = self.0.take() else { return Ok(()) };
        let pids = processes(child.id())?.into_iter().rev().map(|pid| pid.to_string());
        Command::new("kill").arg("-9").args(pids).status()?;
        child.wait()?;
        Ok(())
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.0.iter_mut().for_each(stop);
    }
}

/// Stops nginx with SIGTERM: it stops its workers then, but not when it is killed.
fn stop(child: &mut Child) {
    // It may have ended already.
    let _ = Command::new("kill").arg(child.id().to_string()).status();
    let _ = child.wait();
}

impl Proxies {
    pub(super) fn start(folder: &Path, core: usize, other_core: usize) -> Result<Self> {
        Self::start_with(folder, core, other_core, 1, &[])
    }

    /// Starts the proxies with this many upstreams, and our balancer with the environment variables `env`.
    pub(super) fn start_with(
        folder: &Path,
        core: usize,
        other_core: usize,
        upstreams: usize,
        env: &[(&str, &str)],
    ) -> Result<Self> {
        let at = ports::free(6 + upstreams)?;
        let (at, upstreams_at) = at.split_at(6);
        write_certificate(folder)?;
        fs::create_dir_all(folder.join("www"))?;
        fs::File::create(folder.join("www/large"))?.set_len(LARGE)?;

        let upstream = |(number, at): (usize, &SocketAddr)| {
            let name = format!("upstream-{number}");
            nginx(folder, &name, other_core, &upstream_conf(&name, *at, folder)).map(|child| Upstream(Some(child)))
        };
        let upstreams = upstreams_at.iter().enumerate().map(upstream).collect::<Result<Vec<_>>>()?;
        let ours = balancer(folder, core, (at[0], at[1]), upstreams_at, env)?;
        let haproxy = haproxy(folder, core, (at[2], at[3]), upstreams_at)?;
        let nginx_child = nginx(folder, "proxy", core, &proxy_conf((at[4], at[5]), upstreams_at, folder))?;
        let nginx = Proxy { name: "nginx", plain: at[4], tls: at[5], child: nginx_child };
        let all = Self { all: [ours, haproxy, nginx], upstreams };
        let proxies = all.all.iter().flat_map(|proxy| [proxy.plain, proxy.tls]);
        for address in upstreams_at.iter().copied().chain(proxies) {
            until("nobody listens", address, || TcpStream::connect(address).is_ok())?;
        }
        // Our balancer listens a moment before it has its table.
        for proxy in &all.all {
            until("nobody answers", proxy.plain, || clients::client(proxy.plain).is_ok())?;
        }
        Ok(all)
    }
}

pub(super) fn write_certificate(folder: &Path) -> Result<()> {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let (chain, key) = (made.cert.pem(), made.signing_key.serialize_pem());
    fs::create_dir_all(folder)?;
    fs::write(folder.join("cert.pem"), &chain)?;
    fs::write(folder.join("key.pem"), &key)?;
    Ok(fs::write(folder.join("both.pem"), chain + &key)?)
}

fn until(what: &str, at: SocketAddr, mut done: impl FnMut() -> bool) -> Result<()> {
    let begun = Instant::now();
    while !done() {
        ensure!(begun.elapsed() < START, "{what} on {at} after {START:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

pub(super) fn pinned(core: usize, program: &Path) -> Command {
    let mut command = Command::new("taskset");
    command.args(["-c", &core.to_string()]).arg(program).stdin(Stdio::null()).stdout(Stdio::null());
    command
}

fn nginx(folder: &Path, name: &str, core: usize, conf: &str) -> Result<Child> {
    let path = folder.join(format!("{name}.conf"));
    fs::write(&path, conf)?;
    let mut command = pinned(core, Path::new("/usr/sbin/nginx"));
    command.arg("-p").arg(folder).arg("-c").arg(path).args(["-g", "daemon off;"]);
    command.stderr(Stdio::null()).spawn().context("nginx does not start; install Debian's nginx-light")
}

fn upstream_conf(name: &str, at: SocketAddr, folder: &Path) -> String {
    let (body, folder) = ("x".repeat(SMALL), folder.display());
    format!(
        "user root; worker_processes 1; pid {folder}/{name}.pid; error_log {folder}/{name}.log;
         events {{ worker_connections 16384; }}
         http {{ access_log off; keepalive_requests 100000000; keepalive_timeout 300s; sendfile on; tcp_nopush on;
           server {{ listen {at} reuseport backlog=4096; location /large {{ root {folder}/www; }} location / {{ return 200 '{body}'; }} }} }}\n"
    )
}

fn proxy_conf((plain, tls): (SocketAddr, SocketAddr), upstreams: &[SocketAddr], folder: &Path) -> String {
    let folder = folder.display();
    let servers: String = upstreams.iter().map(|at| format!("server {at}; ")).collect();
    format!(
        "user root; worker_processes 1; pid {folder}/proxy.pid; error_log {folder}/proxy.log;
         events {{ worker_connections 16384; }}
         http {{ access_log off; keepalive_requests 100000000; keepalive_timeout 300s; tcp_nodelay on;
           upstream servos {{ {servers}keepalive 1024; keepalive_requests 100000000; }}
           server {{ listen {plain}; listen {tls} ssl; ssl_certificate {folder}/cert.pem; ssl_certificate_key {folder}/key.pem;
             ssl_protocols TLSv1.3; proxy_max_temp_file_size 0;
             proxy_buffer_size 16k; proxy_buffers 16 64k; proxy_busy_buffers_size 256k;
             location / {{ proxy_pass http://servos; proxy_http_version 1.1; proxy_set_header Connection ''; proxy_set_header Host $http_host;
               proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for; proxy_next_upstream error timeout; }} }} }}\n"
    )
}

fn haproxy(
    folder: &Path,
    core: usize,
    (plain, tls): (SocketAddr, SocketAddr),
    upstreams: &[SocketAddr],
) -> Result<Proxy> {
    let servers: String =
        upstreams.iter().enumerate().map(|(number, at)| format!("  server servo{number} {at}\n")).collect();
    let path = folder.join("haproxy.cfg");
    let conf = format!(
        "global\n  nbthread 1\n  maxconn 4000\n  ssl-default-bind-options ssl-min-ver TLSv1.3\n\
         defaults\n  mode http\n  timeout client 300s\n  timeout server 300s\n  timeout connect 1s\n  option http-keep-alive\n  option splice-auto\n  \
         http-reuse always\n  option forwardfor\n  retries 3\n  option redispatch 1\n  \
         retry-on conn-failure empty-response response-timeout\n\
         frontend in\n  bind {plain} backlog 4096\n  bind {tls} ssl crt {}/both.pem\n  use_backend servos if {{ hdr(host) -m beg localhost }}\n\
         backend servos\n{servers}",
        folder.display()
    );
    fs::write(&path, conf)?;
    let mut command = pinned(core, Path::new("/usr/sbin/haproxy"));
    command.args(["-db", "-q", "-f"]).arg(path).stderr(Stdio::null());
    let child = command.spawn().context("haproxy does not start; install Debian's haproxy")?;
    Ok(Proxy { name: "haproxy", plain, tls, child })
}

pub(super) fn balancer(
    folder: &Path,
    core: usize,
    (plain, tls): (SocketAddr, SocketAddr),
    upstreams: &[SocketAddr],
    env: &[(&str, &str)],
) -> Result<Proxy> {
    let mut command = pinned(core, &std::env::current_exe()?);
    let addresses = [plain, tls].into_iter().chain(upstreams.iter().copied());
    command.arg("--balancer").arg(folder).args(addresses.map(|address| address.to_string())).envs(env.iter().copied());
    let child = command.spawn().context("this program does not start again as a balancer")?;
    Ok(Proxy { name: "pontoon", plain, tls, child })
}

/// Runs a balancer with one route until it is killed; [`balancer`] starts this program with the arguments. Features that are on by
/// default are on. This process becomes `pontoon balancer`, unless the bench changes the table from within.
pub(crate) fn serve_balancer(args: &[String]) -> Result<()> {
    let [folder, plain, tls, upstreams @ ..] = args else { anyhow::bail!("not for people") };
    let folder = Path::new(folder);
    let identity = Authority::create()?.issue(Role::Balancer, "b1")?;
    identity.save(&folder.join("balancer-tls"))?;
    let (file, root) = (folder.join("balancer.toml"), folder.display());
    // No controller listens there: the balancer uses the table that it is given below.
    let text = format!(
        r#"name = "b1"
site = "here"
data_dir = "{root}/balancer"
tls_dir = "{root}/balancer-tls"
controllers = ["127.0.0.1:1"]
listen = "{plain}"
listen_tls = "{tls}"
workers = 1
"#
    );
    fs::write(&file, text)?;
    let mut config = Config::load(&file)?;
    let large = std::env::var(table::LARGE).ok();
    if large.is_none() {
        // It only stores the tables, and must not be taken for the balancer that is measured.
        config.listen.set_port(0);
        config.listen_tls = None;
    }
    let servo = |(id, upstream): (u64, &String)| -> Result<RouteServo> {
        Ok(RouteServo { id: ServoId(id), site: "here".parse()?, address: upstream.parse()?, suspect: false })
    };
    let route = Route {
        host: "localhost".to_owned(),
        app: "bench".parse()?,
        release: None,
        servos: (0..).zip(upstreams).map(servo).collect::<Result<_>>()?,
        reason: String::new(),
    };
    let certificate = Certificate {
        fingerprint: Digest::of(b"bench"),
        names: vec!["localhost".to_owned()],
        chain: fs::read_to_string(folder.join("cert.pem"))?,
        key: Secret(fs::read_to_string(folder.join("key.pem"))?),
        begins: Timestamp(0),
        ends: Timestamp(u64::MAX),
        origin: CertificateOrigin::Uploaded,
    };
    let edge = [EdgeEntry::Certificate(certificate), EdgeEntry::Keys(vec![Secret("bench".to_owned())])];
    let zone = std::env::var_os(names::ZONE).map(|_| names::zone(config.listen.port()));
    let edge = EdgeTable { version: RouteVersion(1), entries: edge.into_iter().chain(zone).map(Arc::new).collect() };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let balancer = Balancer::start(config).await?;
        let route = Arc::new(route);
        balancer.table().apply_table(&RouteTable { version: RouteVersion(1), routes: vec![route.clone()] })?;
        balancer.table().apply_edge(&edge)?;
        let Some(how) = large else { return anyhow::Ok(balancer.stop().await?) };
        let routes = balancer.table().clone();
        // On its own thread, where the balancer's session would also apply changes.
        let folder = folder.to_owned();
        std::thread::spawn(move || table::fill(&routes, &folder, how == table::CHANGING, route));
        Err(balancer.failed().await.into())
    })?;
    let mut command = Command::new(pontoon_testbed::binary::pontoon()?);
    Err(command.arg("balancer").arg("--config").arg(file).env("PONTOON_LOG", "error").exec().into())
}
