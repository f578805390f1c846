//! Programs as conda-forge has built them. Where micromamba is there to fetch them, they save a new machine a quarter of an hour
//! of compiling; where it is not, whoever asks builds from source.

use std::fs;
use std::path::Path;

use anyhow::Context as _;

use crate::command::{self, command};

/// Puts the program of this name from a package, as in `cargo-deny=0.19.0`, into a folder. Whether it is there now: where it is
/// not, the reason was printed.
pub(crate) fn fetch(package: &str, program: &str, folder: &Path) -> bool {
    if !command::exists("micromamba") {
        println!("{program} is built from source: with micromamba in the path it would be fetched from conda-forge");
        return false;
    }
    let fetched = unpack(package, program, folder);
    fetched.inspect_err(|error| println!("{program} is built from source: {error:#}")).is_ok()
}

fn unpack(package: &str, program: &str, folder: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
    let unpacked = folder.join(".conda");
    if unpacked.exists() {
        fs::remove_dir_all(&unpacked)?;
    }
    // Without what it depends on: these programs need nothing but what every Linux has.
    let arguments = ["create", "--yes", "--quiet", "--no-deps", "--override-channels", "--channel", "conda-forge"];
    command::run(command(folder, "micromamba", &arguments).arg("--prefix").arg(&unpacked).arg(package))?;
    // Moved, as a running cluster may hold the old one open.
    fs::rename(unpacked.join("bin").join(program), folder.join(program))
        .with_context(|| format!("taking {program} from {package}"))?;
    Ok(fs::remove_dir_all(&unpacked)?)
}
