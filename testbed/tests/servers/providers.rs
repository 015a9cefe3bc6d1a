//! `machine add` on servers that behave like the images of EC2 (a), DigitalOcean (b) and Raspberry Pi OS (c).

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use pontoon_testbed::lab::Site::{A, B, C};
use pontoon_testbed::lab::servers::{Docker, Options, Servers};

use super::{default_domain, visit};

const ADD: &str = "pontoon machine add --package /srv/release";
/// With all that a shell, `read` or `printf` could change.
const PASSWORD: &str = r#" rasp'berry $HOME \n%s "pi" "#;

#[test]
fn the_first_command_works_on_each_kind_of_host_or_names_the_one_that_does() -> Result<()> {
    Servers::test(Options { sites: &[A, B, C], docker: Docker::MissingOnDebian13, ..Options::default() }, |servers| {
        let (laptop, public) = (servers.laptop(), add_ec2(servers)?);
        add_droplet(servers)?;
        add_raspberry_pi(servers)?;
        laptop.ok("pontoon deploy /srv/procfile-hello; pontoon scale 3 --app procfile-hello")?;
        laptop.until(visit(public, format!("procfile-hello.{}", default_domain(public))))
    })
}

/// Root's key only names the right user, and the public address is not on the machine. Returns that address.
fn add_ec2(servers: &Servers) -> Result<Ipv4Addr> {
    let (laptop, server) = (servers.laptop(), servers.on(A));
    let public = servers.move_home(A, &[22, 80, 443, 7700, 7710])?;
    let forced = r#"command="echo 'Please login as the user \"op\" rather than the user \"root\".';echo;exit 142" "#;
    let keys = "/root/.ssh/authorized_keys";
    server.write(keys, &format!("{forced}{}", server.read(keys)?))?;
    let add_as = |user| format!("{ADD} {user}@{public} --site aws");
    laptop.refuses(add_as("root"), &add_as("op"))?;
    laptop.says(add_as("op"), &[&default_domain(public)]).map(|_| public)
}

/// Its first boot still updates the lists of packages, and then installs some.
fn add_droplet(servers: &Servers) -> Result<()> {
    let hold = "import fcntl, sys, time; fcntl.lockf(f := open(sys.argv[1], 'w'), fcntl.LOCK_EX); \
                time.sleep(int(sys.argv[2]))";
    for (lock, seconds) in [("apt/lists/lock", 15), ("dpkg/lock-frontend", 30)] {
        servers.on(B).ok(format!("systemd-run python3 -c \"{hold}\" /var/lib/{lock} {seconds}"))?;
    }
    servers.on(B).until("apt-get check 2>&1 | grep 'Could not get lock'")?;
    servers.laptop().ok(format!("{ADD} root@{} --site ocean", servers.address(B)))
}

/// sudo wants a password, the clock starts in the past, and the memory cgroup is off.
fn add_raspberry_pi(servers: &Servers) -> Result<()> {
    let (laptop, pi) = (servers.laptop(), servers.on(C));
    let add = format!("{ADD} op@{} --site home", servers.address(C));
    pi.write("/run/account", &format!("op:{PASSWORD}\n"))?;
    pi.ok("chpasswd </run/account; rm /run/account; sed -i 's/NOPASSWD: //' /etc/sudoers.d/op")?;
    // All machines share the kernel, with its clock and its cgroups of either version.
    pi.write("/usr/local/bin/date", "#!/bin/sh\nexec /usr/bin/date --date '90 days ago' \"$@\"\n")?;
    pi.ok("chmod +x /usr/local/bin/date; cd /sys/fs/cgroup; echo cpu pids >/run/controllers
        umount --lazy memory || mount --bind /run/controllers cgroup.controllers")?;

    laptop.refuses(&add, "there is no terminal")?;
    laptop.write("/root/type_passwords.py", include_str!("type_passwords.py"))?;
    let typing = |lines: &[&str], command: &str| {
        laptop
            .write("/root/typed", &lines.join("\n"))
            .map(|()| format!("python3 /root/type_passwords.py /root/typed {command}"))
    };
    laptop.refuses(typing(&["wrong"; 3], &add)?, "cannot become root")?;
    laptop.refuses(typing(&[PASSWORD], &add)?, "timedatectl set-ntp true")?;
    pi.ok("rm /usr/local/bin/date; test ! -e /usr/bin/pontoon")?;
    let shown = laptop.says(typing(&["wrong", PASSWORD], &add)?, &["that did not work", "c is up"])?;
    ensure!(!shown.contains("rasp'berry"), "the terminal has shown the password: {shown}");
    laptop.says("pontoon host list", &["on c, servos may use more memory", "cgroup_enable=memory"])?;

    laptop.ok(typing(&[PASSWORD], "pontoon host reboot c")?)?;
    pi.ok("journalctl >/tmp/journal; grep COMMAND= /tmp/journal
        ! grep -rl rasp.berry /etc /home /tmp /var/lib/pontoon /var/log /var/tmp | grep .")?;
    laptop.ok("! grep -rl rasp.berry /root/.config /tmp | grep .")
}
