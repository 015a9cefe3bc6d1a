//! `pontoon image build`: builds the base images for builds and servos, from recipes embedded in the binary.

use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, anyhow, bail};
use clap::Args;
use flate2::bufread::GzDecoder;
use pontoon_api::builds::runtimes;
use pontoon_api::manifest::check_packages;
use pontoon_model::Runtime;

/// Packed by build.rs.
static RECIPES: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/images.tar.gz"));

/// Arguments of `image build`.
#[derive(Debug, Args)]
pub struct BuildArgs {
    /// Build only the images of this runtime, e.g. python-3.13, or python-3.13,ffmpeg with a Debian package; can be
    /// repeated [default: the most common runtimes]
    #[arg(long, value_name = "NAME", value_parser = parse_runtime)]
    pub runtime: Vec<String>,
    /// Rebuild images even if their recipe has not changed
    #[arg(long)]
    pub force: bool,
    /// Rebuild images that are more than a day old, with the newest packages, as hosts do every week
    #[arg(long, conflicts_with = "force")]
    pub renew: bool,
    /// Build only the images that servos run in, not those for builds
    #[arg(long)]
    pub run_only: bool,
}

fn recipes() -> tar::Archive<GzDecoder<&'static [u8]>> {
    tar::Archive::new(GzDecoder::new(RECIPES))
}

/// A name of `images/runtimes`, or `base`, the former name of `procfile`, and packages.
fn parse_runtime(text: &str) -> Result<String, String> {
    let runtime = Runtime::from(text.to_owned());
    let name = runtime.name();
    let packages: Vec<String> = runtime.packages().filter(|name| !name.is_empty()).map(str::to_owned).collect();
    check_packages(&packages).map_err(|why| format!("the list of packages {why}"))?;
    if name == "base" || runtimes::named(name).is_some() {
        return Ok(text.to_owned());
    }
    let names: Vec<String> = runtimes::all().map(|known| known.name()).collect();
    Err(format!("valid runtimes: {}", names.join(", ")))
}

/// Unpacks the recipes and runs their build script.
pub fn run(args: &BuildArgs) -> anyhow::Result<()> {
    let folder = tempfile::Builder::new()
        .prefix("pontoon-images-")
        .tempdir()
        .context("cannot create a temporary directory for the image recipes")?;
    recipes().unpack(folder.path()).map_err(|error| cannot_unpack(error, &std::env::temp_dir()))?;
    let mut script = Command::new("bash");
    script.arg(folder.path().join("build.sh"));
    for runtime in &args.runtime {
        script.args(["--runtime", runtime]);
    }
    if args.force {
        script.arg("--force");
    }
    if args.renew {
        script.arg("--renew");
    }
    if args.run_only {
        script.arg("--run-only");
    }
    let mut running = script.stderr(Stdio::piped()).spawn().context("cannot run bash: is it installed?")?;
    let reason = running.stderr.take().and_then(|errors| relay(BufReader::new(errors), io::stderr()));
    let status = running.wait().context("cannot wait for the build script")?;
    if !status.success() {
        // An agent reports only this line.
        bail!("the images could not be built: {}", reason.unwrap_or_else(|| status.to_string()));
    }
    Ok(())
}

/// Copies the script's error output. Returns its first error, which causes the later ones, or else its last line.
fn relay(errors: impl BufRead, mut to: impl Write) -> Option<String> {
    let (mut first_error, mut last_line) = (None, None);
    for line in errors.split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line).into_owned();
        // The script goes on if nobody reads this.
        let _ = writeln!(to, "{line}");
        first_error = first_error.or_else(|| line.strip_prefix("images: ").map(str::to_owned));
        last_line = Some(line);
    }
    first_error.or(last_line)
}

fn cannot_unpack(error: io::Error, folder: &Path) -> anyhow::Error {
    match error.kind() {
        io::ErrorKind::StorageFull => {
            anyhow!(
                "the disk of {} is full: free some space, or set TMPDIR to a folder with more free space",
                folder.display()
            )
        }
        _ => anyhow!(error).context(format!("cannot unpack the image recipes in {}", folder.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_reported_with_what_to_do() {
        let error = cannot_unpack(io::ErrorKind::StorageFull.into(), Path::new("/tmp"));
        assert!(error.to_string().contains("TMPDIR") && error.chain().count() == 1, "{error:#}");
    }

    #[test]
    fn the_reason_is_the_first_error_of_the_script() {
        let reason = |errors: &str| relay(errors.as_bytes(), io::sink());
        let errors = "I: Extracting\nimages: debootstrap failed: tar: Cannot change mode\nimages: not all images could be made\n";
        assert_eq!(reason(errors).unwrap(), "debootstrap failed: tar: Cannot change mode");
        assert_eq!(reason("one\nmktemp: failed\n").unwrap(), "mktemp: failed");
    }

    #[test]
    fn the_recipes_are_in_the_binary() {
        let folder = tempfile::tempdir().unwrap();
        recipes().unpack(folder.path()).unwrap();
        for name in ["build.sh", "build-lib.sh", "base/Dockerfile.run", "python/Dockerfile.build"] {
            assert!(folder.path().join(name).is_file(), "{name}");
        }
    }
}
