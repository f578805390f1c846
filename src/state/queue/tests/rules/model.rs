//! Tokens move between three shards by transactions, dead letters and delays. Commands come in any order, long after their leader was
//! replaced, or never; answers are lost.

use crate::*;

const QUEUES: [QueueId; 3] = [A, B, C];
/// It is in the first shard.
const DELAYED: Target = Target { queue: QueueId::new(4).unwrap(), is_delayed: true };
/// Each shard has one, and each transaction writes its number into all three.
const LEDGER: QueueId = QueueId::new(7).unwrap();
const TOKENS: usize = 9;

struct Owned {
    home: usize,
    parts: [Part; 3],
    votes: Vec<Step>,
}

#[derive(Default)]
struct World {
    shards: Vec<Shard>,
    /// To which shard, from which, and what.
    in_flight: Vec<(usize, usize, Bytes)>,
    owned: BTreeMap<TransactionId, Owned>,
    /// The shards that have answered so, a bit each.
    finished: BTreeMap<TransactionId, u8>,
    incarnation: u32,
    seed: u64,
}

fn address(shard: usize) -> ShardAddress {
    ShardAddress { shard: shard as u32, queue: QUEUES[shard] }
}

impl World {
    fn new(seed: u64) -> Self {
        let shard = |(queue, shard): (QueueId, u8)| {
            let mut made = Shard::with(queue, |it| {
                at_least_once(it);
                (it.max_priority, it.max_length, it.max_length_bytes) = (Some(2), Some(4), Some(99));
                (it.overflow, it.message_ttl, it.delivery_limit) =
                    (Some(Overflow::RejectPublish), Some(40_000), Some(1));
            });
            made.put(queue, &[0, 1, 2].map(|at| annotated(&format!("{shard}{at}"), |it| it.priority = Some(at))));
            made
        };
        Self { shards: QUEUES.into_iter().zip(0..).map(shard).collect(), seed, ..Self::default() }
    }

    fn random(&mut self, below: usize) -> usize {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.seed >> 33) as usize % below
    }

    fn send(&mut self, to: usize, from: usize, write: impl FnOnce(&mut CommandWriter)) {
        self.in_flight.push((to, from, commands(write)));
    }

    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            let at = self.random(3);
            self.shards[at].time += 500;
            match self.random(30) {
                0..=2 => self.consume(at),
                3..=5 => self.forward(at),
                6 => self.recover(at),
                7 if at == 0 => self.shards[0].change_leader(),
                7 => _ = self.shards[0].enforce(),
                fate if !self.in_flight.is_empty() => {
                    let position = self.random(self.in_flight.len());
                    let (to, from, commands) = self.in_flight.remove(position);
                    let results = if fate == 8 { Vec::new() } else { self.shards[to].submit(commands) };
                    results.into_iter().filter(|_| fate != 9).for_each(|result| self.answered(to, from, result));
                }
                _ => {}
            }
        }
    }

    /// Takes any token, also one that another consumer has.
    fn consume(&mut self, at: usize) {
        let (queue, messages) = (QUEUES[at], self.shards[at].messages(QUEUES[at]));
        let Some((number, token)) = messages.get(self.random(messages.len().max(1))) else { return };
        let held = held(*number, self.shards[at].machine.queue(queue).unwrap().returns(*number));
        match self.random(6) {
            4 => self.send(at, at, |commands| commands.discard(queue, &[*number])),
            5 => self.send(at, at, |commands| commands.fail(queue, 1, &[held], None)),
            to => {
                let (id, home) = (transaction(self.owned.len() as u64), self.random(3));
                let record = Publish::new(vec![LEDGER.into()], &message(&id.number.to_string()));
                let mut parts = [(); 3].map(|()| Part { publishes: vec![record.clone()], settlements: Vec::new() });
                parts[at].settlements.push(Settle { queue, held, settlement: Settlement::Accept });
                let target = QUEUES.get(to).map_or(DELAYED, |queue| (*queue).into());
                parts[to % 3].publishes.push(Publish::new(vec![target], token));
                for (shard, part) in parts.iter().enumerate() {
                    self.send(shard, shard, |commands| commands.prepare(id, address(home), part));
                }
                self.owned.insert(id, Owned { home, parts, votes: Vec::new() });
            }
        }
    }

    fn forward(&mut self, at: usize) {
        // A full queue would drop a delayed message, so those end in a queue without a limit.
        for (origin, to) in [(QUEUES[at], QUEUES[self.random(3)]), (DELAYED.queue, QueueId::MAX)] {
            if let Some(routes) = self.shards[at].routes(origin, self.incarnation + at as u32, &[to.into()]) {
                self.send(at, at, |commands| commands.route(routes));
            }
        }
        for flow in self.shards[at].machine.flows().collect::<Vec<_>>() {
            let (shipment, applied) = (self.shards[at].shipment(flow), self.shards[at].log.len() as u64 - 1);
            self.send(((flow.queue().get() - 1) % 3) as usize, at, |commands| {
                commands.pending_at(at as u32, applied);
                commands.forward(&shipment);
            });
        }
    }

    fn recover(&mut self, at: usize) {
        let machine = &self.shards[at].machine;
        for (id, prepared) in machine.prepared() {
            self.in_flight.push((prepared.home.shard as usize, at, commands(|commands| commands.abort(id))));
        }
        for (Decision { id, votes, .. }, _) in machine.committed() {
            if self.finished.get(id).is_some_and(|shards| shards.count_ones() == 2) {
                self.in_flight.push((at, at, commands(|commands| commands.forget(*id))));
            } else {
                let inquiry = commands(|commands| commands.inquire(*id));
                self.in_flight.extend(votes.iter().map(|vote| (vote.address.shard as usize, at, inquiry.clone())));
            }
        }
    }

    fn answered(&mut self, by: usize, to: usize, result: CommandResult) {
        let (id, state) = match result {
            CommandResult::Forwarded(receipt) => return self.send(to, to, |commands| commands.complete(receipt)),
            CommandResult::Transaction { id, state } => (id, state),
            CommandResult::Full { .. } => panic!("nobody publishes"),
        };
        match state {
            TransactionState::Prepared { entry } if by == to => {
                let Owned { home, parts, votes } = self.owned.get_mut(&id).unwrap();
                votes.push(Step { address: address(by), entry });
                if votes.len() == 3 {
                    votes.retain(|vote| vote.address != address(*home));
                    self.in_flight.push((
                        *home,
                        *home,
                        commands(|commands| commands.decide(id, votes, &parts[*home].publishes)),
                    ));
                }
            }
            TransactionState::Committed(decision) => {
                for (at, shard) in self.shards.iter().enumerate() {
                    if let Some((_, prepared)) = shard.machine.prepared().find(|(other, _)| *other == id) {
                        let opened = shard.open(prepared.entry);
                        self.in_flight.push((
                            at,
                            at,
                            commands(|commands| commands.finish(&decision, opened.prepared(id).unwrap())),
                        ));
                    }
                }
            }
            TransactionState::Aborted if by != to => self.send(to, to, |commands| commands.abort(id)),
            TransactionState::Finished => *self.finished.entry(id).or_default() |= 1 << by,
            _ => {}
        }
    }

    /// Lets all come to rest. Returns the tokens in order, and how many transactions were committed.
    fn rest(&mut self) -> (Vec<Bytes>, usize) {
        self.shards.iter_mut().zip(QUEUES).for_each(|(shard, queue)| shard.configure(queue, at_least_once));
        for at in (0..3).cycle().take(24) {
            self.shards[at].time += 30_000;
            self.forward(at);
            self.recover(at);
            while let Some((to, from, commands)) = self.in_flight.pop() {
                self.shards[to].submit(commands).into_iter().for_each(|result| self.answered(to, from, result));
            }
        }
        let (mut tokens, mut ledgers) = (Vec::new(), Vec::new());
        for (shard, queue) in self.shards.iter_mut().zip(QUEUES) {
            let machine = &shard.machine;
            let open = machine.prepared().count() + machine.committed().count() + machine.scheduled().count();
            assert_eq!((open, machine.outbound(), machine.queue(queue).unwrap().locked().count()), (0, 0, 0));
            tokens.extend([queue, QueueId::MAX].into_iter().flat_map(|queue| shard.bodies(queue)));
            ledgers.push(shard.bodies(LEDGER));
            shard.write(|commands| [queue, QueueId::MAX, LEDGER].into_iter().for_each(|queue| commands.delete(queue)));
            assert!(shard.kept.is_empty(), "an entry is never freed");
        }
        ledgers.iter_mut().for_each(|ledger| ledger.sort());
        assert!(ledgers[0] == ledgers[1] && ledgers[1] == ledgers[2], "a transaction is half: {ledgers:?}");
        tokens.sort();
        (tokens, ledgers[0].len())
    }

    /// Returns the length of each shard's log, at different moments.
    fn positions(&mut self) -> [usize; 3] {
        [0, 1, 2].map(|at| {
            self.run(20);
            self.shards[at].log.len()
        })
    }
}

#[test]
fn no_token_is_lost_or_doubled_and_a_restore_loses_none_and_halves_no_transaction() {
    let mut committed = 0;
    for seed in 0..40 {
        let mut world = World::new(seed);
        world.run(seed as usize * 8);
        let (cuts, ends) = (world.positions(), world.positions());
        let (tokens, transactions) = world.rest();
        assert!(tokens.len() == TOKENS && tokens.is_sorted_by(|one, next| one < next), "seed {seed}: {tokens:?}");
        committed += transactions;
        let shards = (0..3).map(|at| world.shards[at].restored(&cuts, at, &ends)).collect();
        let (mut restored, _) = World { shards, incarnation: 3, seed, ..World::default() }.rest();
        restored.dedup();
        assert_eq!(restored, tokens, "seed {seed}");
    }
    assert!(committed > 40, "{committed}");
}

#[test]
fn a_damaged_state_is_refused_or_can_be_worked_with() {
    let mut world = World::new(3);
    world.run(200);
    for shard in &world.shards {
        let state = saved(&shard.machine);
        for (at, byte) in (0..state.len()).flat_map(|at| [(at, 0), (at, 0xff)]) {
            assert!(ShardMachine::restore(&mut Reader::new(state.slice(..at)), None).is_err());
            let mut damaged = state.to_vec();
            damaged[at] = byte;
            let Ok(machine) = ShardMachine::restore(&mut Reader::new(damaged.into()), None) else { continue };
            assert!(ShardMachine::restore(&mut Reader::new(saved(&machine)), None).is_ok());
            for (_, queue) in machine.queues() {
                let mut dispatcher = Dispatcher::default();
                dispatcher.advance(u64::MAX);
                assert!(dispatcher.enforce(queue).expired.iter().all(|message| queue.contains(*message)));
            }
        }
    }
}
