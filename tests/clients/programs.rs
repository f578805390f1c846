//! Installs what the client programs need, once, into the cache, and runs them against a broker. Std only: the tests on
//! Kubernetes include this file as well.

#![allow(dead_code, reason = "each of the tests that include this runs some of the programs")]

use std::{
    env, fs,
    fs::File,
    io::{self, BufRead, BufReader},
    path::{self, Path, PathBuf},
    process::{Command, Stdio},
};

/// A client program.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Program<'a> {
    /// A file in `python/`, without its extension.
    Python(&'a str),
    /// A class in `java/`.
    Java(&'a str),
    /// A file in `node/`, without its extension.
    Node(&'a str),
    /// The same, for a program that drives Chromium.
    Browser(&'a str),
    /// A folder in `go/`.
    Go(&'a str),
}

impl Program<'_> {
    /// Runs the program, and returns what it printed. When it prints `<midway>`, it waits until `midway` has returned.
    ///
    /// # Errors
    ///
    /// What it printed, where it ended with anything but success.
    pub(crate) fn run(self, arguments: &[&str], midway: &mut dyn FnMut()) -> Result<String, String> {
        self.run_with(&[], arguments, midway)
    }

    /// Does the same as [`Self::run`], with these environment variables.
    pub(crate) fn run_with(
        self,
        variables: &[(&str, String)],
        arguments: &[&str],
        midway: &mut dyn FnMut(),
    ) -> Result<String, String> {
        let told = |error: io::Error| format!("{self:?} cannot be run: {error}");
        let (output, writer) = io::pipe().map_err(told)?;
        let mut command = self.command()?;
        command.envs(variables.iter().cloned());
        command.args(arguments).stdin(Stdio::piped()).stdout(writer.try_clone().map_err(told)?).stderr(writer);
        let mut child = command.spawn().map_err(told)?;
        // The output ends only when our copies of the writer are closed too.
        drop(command);
        let mut printed = String::new();
        for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line);
            // Its children write to the same pipe, also within a line.
            if line.contains("<midway>") {
                midway();
                drop(child.stdin.take());
            }
            printed.extend([&line, "\n"]);
        }
        let status = child.wait().map_err(told)?;
        if status.success() { Ok(printed) } else { Err(format!("{self:?} ended with {status}:\n{printed}")) }
    }

    /// Installs what the program needs, and returns the command that starts it.
    fn command(self) -> Result<Command, String> {
        let mut command;
        match self {
            Self::Python(name) => {
                command = Command::new(environment()?);
                command.arg("-B").arg(here().join(format!("python/{name}.py")));
            }
            Self::Java(class) => {
                command = Command::new("java");
                // The programs end before the optimising compiler would pay off.
                command.args(["-XX:TieredStopAtLevel=1", "-cp", &classes()?, class]);
            }
            Self::Node(name) => {
                command = Command::new("node");
                command.env("NODE_PATH", node_modules()?).arg(here().join(format!("node/{name}.js")));
            }
            Self::Browser(name) => {
                run(Command::new("chromium").arg("--version")).map(drop).or_else(|_| debian(&["chromium"]))?;
                command = Self::Node(name).command()?;
            }
            Self::Go(name) => {
                command = Command::new(go_binaries()?.join(name));
                command.current_dir(here().join("go"));
            }
        }
        Ok(command)
    }
}

/// Runs a program in Python against the broker at this URI; gives what it printed.
///
/// # Errors
///
/// What it printed, where it ended with anything but success.
pub(crate) fn python(program: &str, arguments: &[&str]) -> Result<String, String> {
    run(Program::Python(program).command()?.args(arguments))
}

/// Runs a program in Java against the broker at this URI; gives what it printed.
///
/// # Errors
///
/// What it printed, where it ended with anything but success.
pub(crate) fn java(class: &str, arguments: &[&str]) -> Result<String, String> {
    run(Program::Java(class).command()?.args(arguments))
}

fn here() -> PathBuf {
    path::absolute("tests/clients").expect("cargo runs tests in their package's folder")
}

/// The interpreter of a virtual environment that has what `requirements.txt` names.
fn environment() -> Result<PathBuf, String> {
    let requirements = here().join("python/requirements.txt");
    let root = installed("python", &["requirements.txt"], |root| {
        let make = || run(Command::new("python3").args(["-m", "venv", "--clear"]).arg(root));
        make().or_else(|_| debian(&["python3", "python3-venv"]).and_then(|()| make()))?;
        let pip = root.join("bin/pip");
        run(Command::new(pip).args(["install", "--quiet", "--no-input", "--requirement"]).arg(&requirements))?;
        Ok(())
    })?;
    Ok(root.join("bin/python"))
}

/// The class path of the programs in Java, compiled.
fn classes() -> Result<String, String> {
    let project = here().join("java");
    let inputs = ["pom.xml", "src/main/java/shop/Invoices.java", "src/main/java/shop/WithSpring.java"];
    let root = installed("java", &inputs, |root| {
        let build = || {
            let mut maven = Command::new("mvn");
            maven.args(["--batch-mode", "--quiet", "--file"]).arg(project.join("pom.xml"));
            maven.arg(format!("-Dmaven.repo.local={}", cache().join("maven").display()));
            maven.arg(format!("-Doutput.directory={}", root.display()));
            maven.arg(format!("-Dmdep.outputFile={}", root.join("classpath").display()));
            run(maven.args(["compile", "dependency:build-classpath"]))
        };
        let there = run(Command::new("mvn").arg("--version")).is_ok();
        if !there {
            debian(&["maven", "default-jdk-headless"])?;
        }
        // Once more: the repository may have been slow.
        build().or_else(|_| build()).map(|_| ())
    })?;
    let dependencies = fs::read_to_string(root.join("classpath")).map_err(|error| error.to_string())?;
    Ok(format!("{}:{}", root.join("classes").display(), dependencies.trim()))
}

/// Returns the folder with the packages that `package-lock.json` names.
fn node_modules() -> Result<PathBuf, String> {
    let inputs = ["package.json", "package-lock.json"];
    let needed =
        |program: &str| run(Command::new(program).arg("--version")).map(drop).or_else(|_| debian(&["nodejs", "npm"]));
    needed("node")?;
    let root = installed("node", &inputs, |root| {
        needed("npm")?;
        for input in inputs {
            fs::copy(here().join("node").join(input), root.join(input))
                .map_err(|error| format!("cannot copy {input} to {}: {error}", root.display()))?;
        }
        run(Command::new("npm").args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]).current_dir(root)).map(drop)
    })?;
    Ok(root.join("node_modules"))
}

/// Returns the folder with the programs in Go and the tests of amqp091-go, compiled.
fn go_binaries() -> Result<PathBuf, String> {
    installed("go", &["go.mod", "suite/main.go", "suite/relay.go", "terraform/main.go", "watermill/main.go"], |root| {
        let go = |arguments: &[&str], output: &Path, package: &str| {
            run(Command::new("go").args(arguments).arg("-o").arg(output).arg(package).current_dir(here().join("go")))
        };
        go(&["build", "-buildvcs=false"], root, "./...")?;
        let tests = ["test", "-c", "-vet=off", "-tags=integration"];
        go(&tests, &root.join("amqp091.test"), "github.com/rabbitmq/amqp091-go").map(drop)
    })
}

/// A folder in the cache for these files of the folder `what` as they are now, filled by `install` where it is not complete.
fn installed(
    what: &str,
    inputs: &[&str],
    install: impl FnOnce(&Path) -> Result<(), String>,
) -> Result<PathBuf, String> {
    let told = |error: io::Error| format!("the cache {} cannot be used: {error}", cache().display());
    let mut hash = 0xcbf2_9ce4_8422_2325u64;
    for input in inputs {
        let input = here().join(what).join(input);
        for byte in fs::read(&input).map_err(|error| format!("cannot read {}: {error}", input.display()))? {
            // FNV-1a: it only has to tell one version of the inputs from the next.
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        }
    }
    let clients = cache().join("clients");
    fs::create_dir_all(&clients).map_err(told)?;
    // Other tests may be about to install the same; the lock goes with the file.
    let lock = File::create(clients.join(format!("{what}.lock"))).map_err(told)?;
    lock.lock().map_err(told)?;
    let root = clients.join(format!("{what}-{hash:016x}"));
    let complete = root.join("complete");
    if !complete.exists() {
        fs::create_dir_all(&root).map_err(told)?;
        install(&root)?;
        File::create(&complete).map_err(told)?;
    }
    Ok(root)
}

/// Where what takes long to get is kept from one run to the next.
fn cache() -> PathBuf {
    let home = || Path::new(&env::var_os("HOME").unwrap_or_else(|| "/tmp".into())).join(".cache/ferrymq");
    env::var_os("FERRYMQ_CACHE").map_or_else(home, PathBuf::from)
}

/// Installs packages of Debian, where this is one and we may.
fn debian(packages: &[&str]) -> Result<(), String> {
    let install = |()| {
        let mut command = Command::new("apt-get");
        command.env("DEBIAN_FRONTEND", "noninteractive");
        run(command.args(["install", "--yes", "--no-install-recommends"]).args(packages)).map(|_| ())
    };
    install(())
        .or_else(|_| run(Command::new("apt-get").arg("update")).and_then(|_| install(())))
        .map_err(|error| format!("{} are needed, and could not be installed: {error}", packages.join(" and ")))
}

fn run(command: &mut Command) -> Result<String, String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| format!("{program} cannot be run: {error}"))?;
    let printed = format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.success() {
        Ok(printed)
    } else {
        Err(format!("{program} ended with {}:\n{printed}", output.status))
    }
}
