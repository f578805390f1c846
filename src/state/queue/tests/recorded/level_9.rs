//! Two logs with the commands of level 9, and the snapshots that they lead to.

use ferrymq_core::*;
use ferrymq_queue::*;

use super::{Bytes, Entry, FOLDER, Log, Path, Write, fs, message, read, record_as, saved};

#[test]
fn the_snapshots_of_level_9_keep_their_bytes() {
    let path = Path::new(FOLDER).join("level-9.log");
    assert!(snapshots(&read(&path)) == fs::read_to_string(path.with_extension("snapshots")).unwrap());
}

#[test]
#[ignore = "has written the log of level 9"]
fn write() {
    let (path, log) = (Path::new(FOLDER).join("level-9.log"), story());
    record_as(&path, &log);
    fs::write(path.with_extension("snapshots"), snapshots(&log)).unwrap();
}

#[test]
fn snapshots_with_epochs_and_allowances_keep_their_bytes() {
    let path = Path::new(FOLDER).join("level-9-extensions.log");
    assert!(snapshots(&read(&path)) == fs::read_to_string(path.with_extension("snapshots")).unwrap());
}

#[test]
#[ignore = "writes the second log of level 9"]
fn write_extensions() {
    let (path, log) = (Path::new(FOLDER).join("level-9-extensions.log"), story_of_extensions());
    record_as(&path, &log);
    fs::write(path.with_extension("snapshots"), snapshots(&log)).unwrap();
}

/// Returns the state behind each entry, a line each.
fn snapshots(log: &[Entry]) -> String {
    let (mut machine, mut text) = (ShardMachine::default(), String::new());
    for Entry { at, bytes } in log {
        machine.apply(*at, bytes.clone(), &mut Effects::default());
        text.extend(saved(&machine).iter().map(|byte| format!("{byte:02x}")));
        text.push('\n');
    }
    text
}

#[derive(Default)]
struct Story {
    log: Log,
    machine: ShardMachine,
}

impl Story {
    /// Returns the last result.
    fn write(&mut self, write: Write<'_>) -> Option<CommandResult> {
        self.log.entry(&[(1, self.log.entries.len() as u64 + 1, write)]);
        let Entry { at, bytes } = self.log.entries.last()?;
        let answer: Bytes = self.machine.apply(*at, bytes.clone(), &mut Effects::default());
        let Outcome::Answered { mut results, .. } = decode_outcomes(answer).ok()?.pop()? else { return None };
        results.pop()
    }

    fn read<K>(&self, mut batch: Batch<K>) -> Batch<K> {
        for Entry { at, bytes } in &self.log.entries {
            batch.supply(at.entry, &self.machine.open(at.entry, bytes.clone()));
        }
        batch
    }
}

fn story() -> Vec<Entry> {
    let [work, dead, delayed] = [1, 2, 3].map(|number| QueueId::new(number).unwrap());
    let (mut story, cluster) = (Story::default(), ClusterTag::of("cluster"));
    let attributes = QueueAttributes {
        max_length: Some(5),
        max_length_bytes: Some(1000),
        overflow: Some(Overflow::RejectPublishDlx),
        max_priority: Some(1),
        dead_letter_exchange: Some("dlx".into()),
        delivery_limit: Some(0),
        ..QueueAttributes::default()
    };
    let config = QueueConfig {
        revision: 7,
        virtual_host: VirtualHostName::root(),
        name: QueueName::new("work").unwrap(),
        attributes,
    };
    story.write(&|commands| {
        commands.configure(work, &config, None);
        for number in 0..6 {
            let (priority, ttl) = (Some(number % 2), (number == 0).then_some(1));
            let annotations =
                Annotations { priority, ttl, delay: Some(u64::from(number) * 30), ..Default::default() }.boxed();
            let targets = [work.into(), Target { queue: delayed, is_delayed: true }];
            commands.put(&targets, &Message { annotations, ..message("work", number.into()) });
        }
    });
    let mut dispatcher = Dispatcher::default();
    dispatcher.advance(story.machine.now(0) + 1);
    let found = dispatcher.enforce(story.machine.queue(work).unwrap());
    story.write(&|commands| {
        commands.enforce(work, 3, &found);
        commands.fail(work, 1, &[Unsettled { message: 2, returns: 0 }], None);
    });
    for origin in [work, delayed] {
        let mut router = story
            .read(story.machine.due(origin, story.machine.now(0)).unwrap())
            .into_router(Incarnation { cluster, shard: 1 });
        while router.next_message().is_some() {
            router.assign(vec![dead.into()]);
        }
        let routes = router.finish().unwrap();
        story.write(&|commands| commands.route(routes.clone()));
    }
    let flow = story.machine.flows().next().unwrap();
    let shipment = story.read(story.machine.pending(flow).unwrap()).ship(false).unwrap();
    let Some(CommandResult::Forwarded(receipt)) = story.write(&|commands| commands.forward(&shipment)) else {
        panic!("no receipt")
    };
    story.write(&|commands| commands.complete(receipt.clone()));
    let (id, home) =
        (|number| TransactionId { cluster, node: 1, run: 2, number }, ShardAddress { shard: 1, queue: work });
    let part = |number| Part {
        publishes: vec![Publish::new(vec![dead.into()], &message("transaction", number))],
        settlements: vec![Settle {
            queue: work,
            held: Unsettled { message: number, returns: 0 },
            settlement: Settlement::Discard,
        }],
    };
    story.write(&|commands| {
        commands.commit(id(3), &part(3));
        commands.abort(id(6));
        (3..=6).for_each(|number| commands.prepare(id(number), home, &part(number)));
    });
    let decided =
        story.write(&|commands| commands.decide(id(4), &[Step { address: home, entry: 7 }], &part(4).publishes));
    let Some(CommandResult::Transaction { state: TransactionState::Committed(decision), .. }) = decided else {
        panic!("no decision")
    };
    story.write(&|commands| {
        commands.finish(&decision, &part(4).publishes);
        commands.inquire(id(5));
        commands.abort(id(5));
        commands.forget(id(4));
    });
    story.write(&|commands| (6..11).for_each(|number| commands.put(&[work.into()], &message("work", number))));
    let tail = story.log.entries.last_mut().unwrap();
    tail.bytes = only_published(tail.bytes.clone(), |_| None, |_| Some(QueueAttributes::default()), |_| None);
    story.log.entries
}

/// Covers the operations `SkipSequences`, `PendingAt`, `Retries` and `Restored`, and snapshots with epochs and an allowance.
fn story_of_extensions() -> Vec<Entry> {
    let [work, dead] = [1, 2].map(|number| QueueId::new(number).unwrap());
    let (mut story, cluster) = (Story::default(), ClusterTag::of("cluster"));
    let config = |name: &str, revision, attributes| QueueConfig {
        revision,
        virtual_host: VirtualHostName::root(),
        name: QueueName::new(name).unwrap(),
        attributes,
    };
    let source = |exchange: &str| QueueAttributes {
        dead_letter_exchange: Some(exchange.into()),
        dead_letter_strategy: Some(DeadLetterStrategy::AtLeastOnce),
        ..QueueAttributes::default()
    };
    let target = QueueAttributes { max_length: Some(1), overflow: Some(Overflow::RejectPublishDlx), ..source("other") };
    story.write(&|commands| {
        commands.configure(work, &config("work", 1, source("first")), None);
        commands.configure(dead, &config("dead", 1, target.clone()), None);
        (0..6).for_each(|number| commands.put(&[work.into()], &message("work", number)));
    });
    // Each dead letter is routed in an epoch of its own.
    for (number, exchange) in [(1, "second"), (2, "third")] {
        story.write(&|commands| commands.discard(work, &[number]));
        let due = story.machine.due(work, story.machine.now(0)).unwrap();
        let mut router = story.read(due).into_router(Incarnation { cluster, shard: 1 });
        while router.next_message().is_some() {
            router.assign(vec![dead.into()]);
        }
        let routes = router.finish().unwrap();
        story.write(&|commands| {
            commands.skip_sequences();
            commands.route(routes.clone());
        });
        story.write(&|commands| commands.configure(work, &config("work", number + 1, source(exchange)), None));
    }
    // The target refuses the second one, and does not dead-letter it, as the source retries it.
    let flow = story.machine.flows().next().unwrap();
    let shipment = story.read(story.machine.pending(flow).unwrap()).ship(false).unwrap();
    let Some(CommandResult::Forwarded(receipt)) = story.write(&|commands| {
        commands.pending_at(1, 7);
        commands.forward(&shipment);
    }) else {
        panic!("no receipt")
    };
    story.write(&|commands| commands.complete(receipt.clone()));
    assert_eq!((story.machine.kept_dead_letters(work), story.machine.kept_dead_letters(dead)), (1, 0));
    // A restore with lower limits grants an allowance, which shrinks as the queue drains.
    let limited = QueueAttributes { max_length: Some(1), max_length_bytes: Some(10), ..source("third") };
    let Story { mut log, machine } = story;
    let restored = end_of_restore(&machine, log.entries.len() as u64, &[(work, config("work", 4, limited))]);
    log.entry(&[]);
    log.entries.last_mut().unwrap().bytes = restored.unwrap();
    log.entry(&[(2, 1, &|commands| commands.accept(work, &[3, 4]))]);
    log.entries
}
