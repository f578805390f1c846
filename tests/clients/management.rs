//! The management API and the console. The checks are in the programs, which share one cluster.

use std::time::Instant;

use crate::{
    dev::{Dev, Home},
    programs::Program,
};

#[test]
fn tools_and_browsers_manage_a_cluster() {
    let home = Home::with(include_str!("management.yaml"));
    let dev = Dev::start(home.command());
    dev.wait_for("Metrics: ");
    let environment = [
        ("METRICS_URL", dev.printed().lines().next().unwrap().to_owned()),
        ("AMQP_URIS", [0, 1, 2].map(|ordinal| home.uri_of(ordinal)).join(" ")),
        ("MANAGEMENT_URLS", [30, 31, 32].map(|above| format!("http://127.0.0.1:{}", home.base_port + above)).join(" ")),
    ];
    dev.wait_for("shop is ready");

    let mut failures = Vec::new();
    let mut run = |program: Program<'static>, midway: &mut dyn FnMut()| {
        let began = Instant::now();
        match program.run_with(&environment, &[], midway) {
            Ok(printed) => println!("{printed}{program:?} took {:?}", began.elapsed()),
            Err(printed) => failures.push(printed),
        }
    };
    // The console comes first, so that its pictures show nothing but the shop.
    for program in [Program::Browser("console/main"), Program::Go("terraform"), Program::Python("management/main")] {
        run(program, &mut || {});
    }
    // A broker can be killed only if it is a process of its own.
    dev.stop();
    let mut brokers: Vec<_> = (0..3).map(|ordinal| home.start_alone(ordinal)).collect();
    run(Program::Python("management/outage"), &mut || brokers.truncate(1));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
