//! Stories on a real Kubernetes: `tests/kubernetes`.

use std::env;
use std::ffi::OsString;

use super::{tally::Tally, target};
use crate::cluster::{self, Cluster};
use crate::image::{self, binary, megabytes};
use crate::previous::Previous;
use crate::project::Project;

/// So many stories run at a time: three left two cores no idle time, and brokers missed their probes.
const SIDE_BY_SIDE: &str = "2";

/// In this module are the stories that break what others need, or measure.
const ALONE: &str = "alone::";

/// In this one are those that start an operator themselves, and want no other one.
const OWN_OPERATOR: &str = "own_operator::";

pub(super) fn run(project: &Project, name: Option<&str>, tally: &mut Tally) -> anyhow::Result<()> {
    let cluster = Cluster::find(project);
    cluster.up(project)?;
    let image = match (&cluster, env::var("FERRYMQ_IMAGE")) {
        // A cluster that is not ours is told by whoever runs this where it finds the image.
        (Cluster::Given(_), Ok(reference)) => reference,
        _ => {
            let packed = image::pack(project, &image::Options { tag_by_content: true, ..Default::default() })?;
            tally.see(&format!("measured: image: {:.1} MB", megabytes(packed.bytes)));
            cluster.load(&packed.archive)?;
            packed.reference
        }
    };
    let previous = match &cluster {
        Cluster::Ours { .. } => Previous::find(project)?,
        // Its image is not put there by us.
        Cluster::Given(_) => None,
    };
    let mut upgrades = Vec::new();
    if let Some(Previous { binary, charts }) = previous {
        let out = Some(project.target().join("ferrymq-previous-image.tar"));
        let options = image::Options { out, tag_by_content: true, ..Default::default() };
        let packed = image::pack_binary(project, &binary, &options)?;
        cluster.load(&packed.archive)?;
        upgrades =
            vec![("FERRYMQ_PREVIOUS_IMAGE", packed.reference.into()), ("FERRYMQ_PREVIOUS_CHARTS", charts.into())];
    }
    // What the image has, on this machine: the plugin of kubectl.
    let binary = binary::build(project)?;
    let store = cluster::versitygw(project)?;
    let mut run = |arguments: &[&str]| {
        let mut tests = target(project, "kubernetes");
        tests.args(arguments).envs(cluster.environment()?).envs::<_, _, OsString>(upgrades.clone());
        tests.env("FERRYMQ_IMAGE", &image).env("FERRYMQ_BIN", &binary).env("FERRYMQ_VERSITYGW", &store);
        tally.run(&mut tests)
    };
    match name {
        // Whoever asks for a story wants to see how it goes on.
        Some(name) => run(&["--test-threads", "1", "--nocapture", name]),
        None => {
            run(&["--test-threads", SIDE_BY_SIDE, "--show-output", "--skip", ALONE, "--skip", OWN_OPERATOR])?;
            run(&["--test-threads", SIDE_BY_SIDE, "--show-output", OWN_OPERATOR])?;
            run(&["--test-threads", "1", "--nocapture", ALONE])
        }
    }
}
