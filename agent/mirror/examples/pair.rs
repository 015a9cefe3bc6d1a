//! A mirror and its replica for `benches/volume_apps`, and for suites such as pjdfstest and fsx. Needs root.
//!
//! ```text
//! pair SOURCE MOUNT REPLICA [--delay-ms ROUND_TRIP] [--no-gate]
//! ```
//!
//! SOURCE and REPLICA have equal folders, one for each volume, which it then shows in MOUNT. It prints `ready`, and
//! answers each line of its input with `ok`: `gate PID SUBNET GATEWAY`, `confirm`, or `cut`.

#[path = "../tests/pair.rs"]
mod pair;

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use pair::{STREAM, STRICT, Source};
use pontoon_mirror::rules::GroupNetwork;
use pontoon_proto::mirror::MirrorRequest;
use rustix::mount::{UnmountFlags, mount_bind, unmount};

fn main() -> Result<(), Box<dyn Error>> {
    let words = Vec::from_iter(std::env::args().skip(1));
    let [source, mount, replica, options @ ..] = &words[..] else { return Err("it needs three folders".into()) };
    let delay = options.iter().skip_while(|word| *word != "--delay-ms").nth(1).map_or(Ok(0), |ms| ms.parse())?;
    mount_bind(source, mount)?;
    let served = serve(mount.as_ref(), replica.as_ref(), delay, !options.iter().any(|word| word == "--no-gate"));
    unmount(mount, UnmountFlags::DETACH)?;
    served
}

fn serve(mount: &Path, replica: &Path, delay_ms: u64, has_gate: bool) -> Result<(), Box<dyn Error>> {
    let source = Source::start(mount)?;
    let mut line = Some(source.replicate(replica, 0, Duration::from_millis(delay_ms))?);
    source.ask(MirrorRequest::Hold(STRICT))?;
    println!("ready");
    for order in std::io::stdin().lines() {
        match order?.split(' ').collect::<Vec<_>>()[..] {
            ["gate", ..] if !has_gate => {}
            ["gate", pid, subnet, gateway] => {
                let prefix = subnet.split_once('/').ok_or("the subnet needs its prefix")?.1.parse()?;
                source.gate(pid.parse()?, Some(GroupNetwork { gateway: gateway.parse()?, prefix }))?;
            }
            ["confirm"] => drop(source.ask(MirrorRequest::Confirm { stream: STREAM })?),
            ["cut"] => drop(line.take().ok_or("it is cut already")?.cut()?),
            _ => return Err("unknown order".into()),
        }
        println!("ok");
    }
    Ok(())
}
