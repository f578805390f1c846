//! The program of all targets: libFuzzer, with the target that `FERRYMQ_FUZZ_TARGET` names. Without that it lists them, each with
//! what it holds. `cargo xtask fuzz` builds it, so that libFuzzer sees which way an input went, and runs it.

#![no_main]
#![allow(unsafe_code, reason = "libFuzzer finds what it calls by symbols")]

use std::{env, fs, io, path::Path, process, sync::OnceLock};

use ferrymq_fuzz::{TARGETS, Target};

static TARGET: OnceLock<&'static Target> = OnceLock::new();

libfuzzer_sys::fuzz_target!(init: begin(), |input: &[u8]| {
    if let Some(target) = TARGET.get() {
        target.check(input);
    }
});

/// Runs before libFuzzer reads its arguments, and the inputs that it begins with.
fn begin() {
    let Some(name) = env::var_os("FERRYMQ_FUZZ_TARGET") else {
        TARGETS.iter().for_each(|target| println!("{}\t{}", target.name, target.holds));
        process::exit(0);
    };
    let Some(target) = name.to_str().and_then(Target::named) else {
        eprintln!("there is no target {}", name.display());
        process::exit(1);
    };
    // The same input goes the same way each time.
    ferrymq_testkit::follow_seed(1);
    if let Some(folder) = env::var_os("FERRYMQ_FUZZ_SEEDS")
        && let Err(error) = write_seeds(target, Path::new(&folder))
    {
        eprintln!("cannot write to {}: {error}", folder.display());
        process::exit(1);
    }
    TARGET.get_or_init(|| target);
}

/// Puts the inputs of a target that are known into a folder, which has nothing else.
fn write_seeds(target: &Target, folder: &Path) -> io::Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    fs::create_dir_all(folder)?;
    for (number, seed) in target.seeds().iter().enumerate() {
        fs::write(folder.join(number.to_string()), seed)?;
    }
    Ok(())
}
