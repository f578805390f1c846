//! The static release binary: in the image, and under the client programs' tests.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};

use crate::command::{self, command};
use crate::project::Project;

const TARGET: &str = "x86_64-unknown-linux-gnu";

/// Builds it where it is not up to date, and returns its path.
///
/// # Errors
///
/// Where it cannot be built, or is not static after all.
pub(crate) fn build(project: &Project) -> anyhow::Result<PathBuf> {
    build_in(&project.root, project.target(), &[])
}

/// The same of any checkout, into any target folder, with some packages left unoptimised.
///
/// # Errors
///
/// As [`build`].
pub(crate) fn build_in(root: &Path, target: &Path, unoptimised: &[&str]) -> anyhow::Result<PathBuf> {
    let arguments = ["rustc", "--release", "--locked", "--package", "ferrymq", "--bin", "ferrymq", "--target", TARGET];
    let mut build = command(root, "cargo", &arguments);
    build.args(unoptimised.iter().map(|package| format!("--config=profile.release.package.{package}.opt-level=0")));
    build.env("CARGO_TARGET_DIR", target);
    // The target is named although it is the host's: so the flag does not reach build scripts and macros,
    // and nothing of the other builds is built again.
    build.env("RUSTFLAGS", "-C target-feature=+crt-static").env("CARGO_PROFILE_RELEASE_STRIP", "symbols");
    // What is stripped need not be made first.
    build.env("CARGO_PROFILE_RELEASE_DEBUG", "0");
    // Generic code comes out the same for many types: the linker keeps one copy.
    build.args(["--", "-C", "link-arg=-Wl,--icf=all"]);
    // Relocations take 2 MB less so. A static program applies them itself, by the C library that it was linked with.
    if knows_packed_relocations(&c_library()) {
        build.args(["-C", "link-arg=-Wl,-z,pack-relative-relocs"]);
    }
    command::run(&mut build)?;
    let binary = target.join(TARGET).join("release/ferrymq");
    let content = std::fs::read(&binary).with_context(|| format!("reading {}", binary.display()))?;
    if is_dynamic(&content) {
        bail!("{} wants a dynamic loader, which an empty image does not have", binary.display());
    }
    Ok(binary)
}

/// What this machine's C library calls itself, as `glibc 2.36`; nothing where it does not say.
fn c_library() -> String {
    let said = Command::new("getconf").arg("GNU_LIBC_VERSION").output();
    said.map(|said| String::from_utf8_lossy(&said.stdout).into_owned()).unwrap_or_default()
}

fn knows_packed_relocations(c_library: &str) -> bool {
    let minor = c_library.trim().strip_prefix("glibc 2.").and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
    minor.is_some_and(|minor| minor >= 36)
}

/// Whether this ELF names an interpreter: a program header of type 3.
fn is_dynamic(elf: &[u8]) -> bool {
    let number = |at: usize, bytes: usize| {
        let field = elf.get(at..at + bytes).unwrap_or_default();
        field.iter().rev().fold(0_usize, |number, byte| number << 8 | usize::from(*byte))
    };
    let (start, size, count) = (number(0x20, 8), number(0x36, 2), number(0x38, 2));
    (0..count).any(|header| number(start + header * size, 4) == 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relocations_are_packed_only_for_a_c_library_that_applies_them() {
        assert!(knows_packed_relocations("glibc 2.36\n") && knows_packed_relocations("glibc 2.41.9000"));
        assert!(!knows_packed_relocations("glibc 2.35\n") && !knows_packed_relocations(""));
    }

    #[test]
    fn a_program_that_wants_a_loader_is_told() {
        let shell = std::fs::read("/bin/sh").unwrap();
        assert!(is_dynamic(&shell));
    }
}
