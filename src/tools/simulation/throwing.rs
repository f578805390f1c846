//! How faults are thrown at a cluster, and how they end.

use std::{sync::atomic::Ordering, time::Duration};

use ferrymq_broker::Node;
use ferrymq_replication::simulation::Process;
use tokio::time::{Instant, timeout};

use crate::{Fault, coverage::Coverage, plan::Extra, world::World};

/// What a broker reads for others takes as long, where it is slow.
const SLOWEST_READ: Duration = Duration::from_millis(300);
/// The most milliseconds that a clock is off: half a day.
const MOST_OFF: u64 = 12 * 3_600_000;
/// A change of members begins within this time, or not at all.
const CHANGE_WITHIN: Duration = Duration::from_secs(8);
/// How often journals are cleaned while a broker is filled from them.
const CLEANINGS: u32 = 30;

/// What is under way, and ends by itself.
pub(crate) struct InFlight {
    pub(crate) until: Instant,
    end: End,
}

enum End {
    GoOn(u32),
    Heal(Vec<u32>, u64, Fault),
    Mend(u32, u64, Fault),
    Torn(Vec<u32>, u64, Fault),
    Kill(u32),
    WriteStates(u32),
    KillBehind(u32),
    ReadQuickly,
    CutShort(u64),
    StartOnFullDisk(u32, u64),
    Back(Vec<u32>),
    ArchiveBack,
}

impl World {
    /// Throws a fault at the cluster.
    pub(crate) async fn throw(&mut self, fault: Fault, coverage: &mut Coverage) -> Option<InFlight> {
        let up = self.ordinals_up();
        let ordinal = *self.chance.pick(&up)?;
        let others: Vec<u32> = (0..).take(self.brokers.len()).filter(|other| *other != ordinal).collect();
        let other = *self.chance.pick(&others)?;
        let everyone: Vec<u32> = (0..).take(self.brokers.len()).collect();
        let lasting = self.chance.millis(300, 6000);
        let back = Some(self.chance.millis(50, 4000));
        coverage.thrown(fault);
        let tell = |world: &Self, what: &str| world.story.tell(format_args!("{fault:?}: broker {ordinal} {what}"));
        match fault {
            Fault::KillOne => {
                tell(self, "is killed");
                coverage.hit(fault);
                self.kill(ordinal, back);
            }
            Fault::KillLeader => {
                let leader = self.leader().unwrap_or(ordinal);
                self.story.tell(format_args!("{fault:?}: broker {leader}, which leads, is killed"));
                coverage.hit(fault);
                self.kill(leader, back);
            }
            Fault::KillAll => {
                self.story.tell(format_args!("{fault:?}: all brokers are killed"));
                coverage.hit(fault);
                for ordinal in everyone {
                    let back = self.chance.millis(50, 3000);
                    self.kill(ordinal, Some(back));
                }
            }
            Fault::MajorityAtOnce => {
                let away = self.chance.millis(3000, 12_000);
                let from = ordinal as usize;
                let majority: Vec<u32> =
                    everyone.iter().copied().cycle().skip(from).take(self.brokers.len() / 2 + 1).collect();
                self.story.tell(format_args!("{fault:?}: brokers {majority:?} are away for {away:?}"));
                coverage.hit(fault);
                majority.into_iter().for_each(|ordinal| self.kill(ordinal, Some(away)));
                // Nobody is out of reach only once they are back.
                everyone.iter().for_each(|ordinal| self.reach.disturb(*ordinal));
                return ends(away, End::Back(everyone));
            }
            Fault::Pause => {
                tell(self, &format!("is stopped for {lasting:?}"));
                coverage.hit(fault);
                self.reach.disturb(ordinal);
                self.broker(ordinal).process()?.stop();
                return ends(lasting, End::GoOn(ordinal));
            }
            Fault::PowerLossOne => {
                tell(self, "loses its power");
                coverage.hit_where(fault, self.broker(ordinal).disk.is_unsynced());
                self.lose_power(ordinal, back);
            }
            Fault::PowerLossAll => {
                self.story.tell(format_args!("{fault:?}: all brokers lose their power"));
                coverage.hit_where(fault, self.brokers.iter().any(|broker| broker.disk.is_unsynced()));
                for ordinal in everyone {
                    let back = self.chance.millis(50, 3000);
                    self.lose_power(ordinal, Some(back));
                }
            }
            Fault::TornWrite | Fault::TornWriteAll => {
                let at = if fault == Fault::TornWrite { vec![ordinal] } else { up };
                let before = self.torn();
                for ordinal in &at {
                    let change = 1 + self.chance.below(8);
                    self.story
                        .tell(format_args!("{fault:?}: broker {ordinal} will lose its power, {change} changes on"));
                    self.broker(*ordinal).disk.lose_power_at(change);
                }
                return ends(lasting, End::Torn(at, before, fault));
            }
            Fault::FailingSync => {
                tell(self, "will see its syncs fail");
                let sync = 1 + self.chance.below(4);
                let broker = self.broker(ordinal);
                broker.failing = true;
                broker.disk.fail_syncs_from(sync);
                let before = broker.failed;
                return ends(lasting, End::Mend(ordinal, before, fault));
            }
            Fault::FullDisk => {
                tell(self, &format!("has no space left for {lasting:?}"));
                let room = self.chance.below(100_000);
                let broker = self.broker(ordinal);
                broker.failing = true;
                broker.disk.set_capacity(Some(broker.disk.used() + room));
                let before = broker.behaviour.refused.load(Ordering::Relaxed);
                return ends(lasting, End::Mend(ordinal, before, fault));
            }
            Fault::StartOnFullDisk => {
                tell(self, "has no space left, and starts again soon");
                let room = self.chance.below(100_000);
                let broker = self.broker(ordinal);
                broker.capacity = Some(broker.disk.used() + room);
                broker.disk.set_capacity(broker.capacity);
                let before = broker.behaviour.refused.load(Ordering::Relaxed);
                return ends(lasting / 2, End::StartOnFullDisk(ordinal, before));
            }
            Fault::SlowDisk => {
                let slowest = 50 + self.chance.below(1500);
                tell(self, &format!("has a disk that takes up to {slowest} ms, for {lasting:?}"));
                coverage.hit(fault);
                self.broker(ordinal).behaviour.slowest.store(slowest, Ordering::Relaxed);
                return ends(lasting, End::Mend(ordinal, 0, fault));
            }
            Fault::LaggingJournal => {
                tell(self, "writes nothing of what its journal is given, and goes on");
                self.broker(ordinal).behaviour.held.store(true, Ordering::Relaxed);
                return ends(lasting / 2, End::WriteStates(ordinal));
            }
            Fault::FlipInJournal => self.flip(ordinal, ".journal", fault, coverage, back),
            Fault::FlipInSnapshot => {
                // In so short a life, few brokers have written one by themselves.
                if let Some((process, node)) = self.up_at(ordinal) {
                    let written = process.spawn(async move { node.write_states().await });
                    let _ = tokio::time::timeout(Duration::from_millis(200), written).await;
                }
                self.flip(ordinal, ".snapshot", fault, coverage, back);
            }
            Fault::FlipInIdentity => self.flip(ordinal, "node.json", fault, coverage, back),
            Fault::FlipInPages => {
                let disk = &self.broker(ordinal).disk;
                let files = disk.files();
                let pages = files.into_iter().find(|(path, length)| path.ends_with("pages") && *length > 0);
                let Some((path, length)) = pages else {
                    tell(self, "has put no pages on its disk");
                    return None;
                };
                let (offset, bit) = (self.chance.below(length), self.chance.below(8) as u8);
                coverage.hit_where(fault, self.broker(ordinal).disk.flip_bit(&path, offset, bit));
                tell(self, &format!("runs on, and bit {bit} of byte {offset} of its pages flips"));
            }
            Fault::VolumeLost => {
                tell(self, "loses its volume");
                coverage.hit(fault);
                self.kill(ordinal, back);
                self.new_volume(ordinal);
            }
            Fault::FilledWhileCleaned => {
                tell(self, "loses its volume; the others are slow to read, and clean their journals");
                coverage.hit(fault);
                let back = self.chance.millis(50, 500);
                self.kill(ordinal, Some(back));
                self.new_volume(ordinal);
                self.up().into_iter().for_each(|(process, node)| clean_slowly(&process, node));
                return ends(back + lasting, End::ReadQuickly);
            }
            Fault::ReplacedWhileCutOff => {
                tell(self, &format!("loses its volume, and is cut off as it comes back, for {lasting:?}"));
                coverage.hit(fault);
                self.kill(ordinal, back);
                self.new_volume(ordinal);
                let after = self.chance.millis(0, 3000);
                return self.cut_off(ordinal, &others, after + lasting, fault);
            }
            Fault::CutOneWay => {
                self.story
                    .tell(format_args!("{fault:?}: nothing comes from broker {ordinal} to {other}, for {lasting:?}"));
                self.reach.disturb(ordinal);
                self.reach.disturb(other);
                self.links.cut(ordinal, other);
                return ends(lasting, End::Heal(vec![ordinal, other], self.links.touched(), fault));
            }
            Fault::ConnectOneWay => {
                // Brokers wait some seconds before they act on it.
                let lasting = lasting * 4;
                let is_to_it = self.chance.one_in(2);
                let what = if is_to_it { "takes no connections" } else { "makes no connections" };
                tell(self, &format!("{what} for {lasting:?}"));
                for other in others {
                    let (from, to) = if is_to_it { (other, ordinal) } else { (ordinal, other) };
                    self.links.bar(from, to);
                }
                everyone.iter().for_each(|ordinal| self.reach.disturb(*ordinal));
                return ends(lasting, End::Heal(everyone, self.links.touched(), fault));
            }
            Fault::CutOff => {
                tell(self, &format!("is cut off from all others for {lasting:?}"));
                return self.cut_off(ordinal, &others, lasting, fault);
            }
            Fault::Split => {
                let (one, two): (Vec<u32>, Vec<u32>) = everyone.iter().partition(|_| self.chance.one_in(2));
                self.story
                    .tell(format_args!("{fault:?}: {one:?} and {two:?} are cut off from each other for {lasting:?}"));
                for (one, two) in one.iter().flat_map(|one| two.iter().map(move |two| (*one, *two))) {
                    self.links.cut(one, two);
                    self.links.cut(two, one);
                }
                everyone.iter().for_each(|ordinal| self.reach.disturb(*ordinal));
                return ends(lasting, End::Heal(everyone, self.links.touched(), fault));
            }
            Fault::Delay => {
                let by = self.chance.millis(20, 900);
                self.story
                    .tell(format_args!("{fault:?}: {ordinal} to {other} takes up to {by:?} longer, for {lasting:?}"));
                self.reach.disturb(ordinal);
                self.reach.disturb(other);
                self.links.slow_down(ordinal, other, Duration::ZERO, by);
                return ends(lasting, End::Heal(vec![ordinal, other], self.links.touched(), fault));
            }
            Fault::Narrow => {
                let bandwidth = (50 + self.chance.below(200)) << 10;
                self.story.tell(format_args!(
                    "{fault:?}: {ordinal} to {other} carries {bandwidth} bytes a second at most, for {lasting:?}"
                ));
                self.reach.disturb(ordinal);
                self.reach.disturb(other);
                let touched = self.links.touched();
                self.links.narrow(ordinal, other, bandwidth);
                return ends(lasting, End::Heal(vec![ordinal, other], touched, fault));
            }
            Fault::Reset => {
                let count = self.links.reset(ordinal, other);
                self.story.tell(format_args!("{fault:?}: broker {ordinal} loses its connections with {other}"));
                coverage.hit_where(fault, count > 0);
                self.reach.disturb(ordinal);
                self.reach.disturb(other);
                return ends(Duration::from_millis(1), End::Heal(vec![ordinal, other], self.links.touched(), fault));
            }
            Fault::ClockJump => {
                let by = i64::try_from(self.chance.below(2 * MOST_OFF)).unwrap_or(0) - MOST_OFF.cast_signed();
                let wrong = self.brokers.iter().filter(|broker| broker.clock != 0).map(|broker| broker.ordinal);
                let wrong: Vec<u32> = wrong.collect();
                let ordinal = wrong.first().copied().unwrap_or(ordinal);
                self.story.tell(format_args!("{fault:?}: broker {ordinal} has a clock that is {by} ms off"));
                coverage.hit(fault);
                self.broker(ordinal).clock = by;
                if self.plan.extra == Some(Extra::Logs) {
                    // What is stamped in the moment in which a clock jumps is stamped by what it was before.
                    self.kill(ordinal, back);
                } else {
                    self.broker(ordinal).process()?.set_clock(by);
                }
            }
            Fault::Restart => {
                tell(self, "is stopped in order");
                coverage.hit(fault);
                let place = self.up_at(ordinal)?;
                self.reach.stopping(false);
                let stopping = place.0.spawn(async move { place.1.stop().await });
                drop(stopping);
                return ends(lasting, End::Kill(ordinal));
            }
            Fault::Drain => {
                let done = self.drain(ordinal, &up, fault).await;
                coverage.hit_where(fault, done);
            }
            Fault::Remove => self.begin_removal(),
            Fault::ArchiveAway => {
                let (store, away) = (self.store.clone()?, 3 * lasting);
                self.story.tell(format_args!("{fault:?}: for {away:?}"));
                coverage.hit(fault);
                store.set_away(true);
                return ends(away, End::ArchiveBack);
            }
            Fault::ChangeCutShort => {
                self.cut_after = Some(self.chance.below(4));
                let before = self.torn();
                // Where there are no more brokers than mirrors, none can be emptied.
                if self.brokers.len() == 3 || !self.drain(ordinal, &up, fault).await {
                    tell(self, "loses its volume");
                    self.kill(ordinal, Some(Duration::from_millis(50)));
                    self.new_volume(ordinal);
                }
                return ends(CHANGE_WITHIN, End::CutShort(before));
            }
        }
        None
    }

    /// Has a broker emptied, or given its share again; gives whether that was decided.
    async fn drain(&mut self, ordinal: u32, up: &[u32], fault: Fault) -> bool {
        let draining = !self.draining.contains(&ordinal);
        let what = if draining { "is to be emptied" } else { "is to have its share again" };
        self.story.tell(format_args!("{fault:?}: broker {ordinal} {what}"));
        let asked = self.chance.pick(up).and_then(|asked| self.up_at(*asked));
        let Some((process, node)) = asked else { return false };
        let asked = process.spawn(async move { node.drain(ordinal, draining).await });
        let done = matches!(timeout(Duration::from_secs(5), asked).await, Ok(Ok(Ok(()))));
        if done && !self.draining.remove(&ordinal) {
            self.draining.insert(ordinal);
        }
        done
    }

    /// What was under way is over; gives what follows from that.
    pub(crate) fn end_of(&mut self, under_way: InFlight, coverage: &mut Coverage) -> Option<InFlight> {
        match under_way.end {
            End::GoOn(ordinal) => {
                self.story.tell(format_args!("broker {ordinal} goes on"));
                if let Some(process) = self.broker(ordinal).process() {
                    process.go_on();
                }
                self.reach.calm(ordinal);
            }
            End::Heal(ordinals, before, fault) => {
                self.story.tell("the links are whole");
                coverage.hit_where(fault, fault != Fault::Reset && self.links.touched() > before);
                self.links.heal();
                ordinals.into_iter().for_each(|ordinal| self.reach.calm(ordinal));
            }
            End::Mend(ordinal, before, fault) => {
                self.story.tell(format_args!("the disk of broker {ordinal} is well"));
                let broker = self.broker(ordinal);
                let now = match fault {
                    Fault::FailingSync => broker.failed,
                    Fault::FullDisk | Fault::StartOnFullDisk => broker.behaviour.refused.load(Ordering::Relaxed),
                    _ => before,
                };
                coverage.hit_where(fault, now > before);
                broker.mend_disk();
            }
            End::Torn(ordinals, before, fault) => {
                coverage.hit_where(fault, self.torn() > before);
                ordinals.into_iter().for_each(|ordinal| self.broker(ordinal).keep_power());
            }
            End::Kill(ordinal) => {
                self.story.tell(format_args!("broker {ordinal} is started again"));
                self.kill(ordinal, Some(Duration::from_millis(100)));
                self.reach.stopping(true);
            }
            End::WriteStates(ordinal) => match self.up_at(ordinal) {
                Some((process, node)) => {
                    // Nobody waits for it: it is right to wait for the journal.
                    drop(process.spawn(async move { node.write_states().await }));
                    return ends(Duration::from_millis(100), End::KillBehind(ordinal));
                }
                None => self.broker(ordinal).behaviour.held.store(false, Ordering::Relaxed),
            },
            End::StartOnFullDisk(ordinal, before) => {
                self.story.tell(format_args!("broker {ordinal} is killed, and is to start on a full disk"));
                self.kill(ordinal, Some(Duration::from_millis(100)));
                return ends(self.chance.millis(500, 5000), End::Mend(ordinal, before, Fault::StartOnFullDisk));
            }
            End::Back(ordinals) => ordinals.into_iter().for_each(|ordinal| self.reach.calm(ordinal)),
            End::ArchiveBack => {
                self.story.tell("the archive is there again");
                self.store.iter().for_each(|store| store.set_away(false));
            }
            End::CutShort(before) => {
                self.cut_after = None;
                coverage.hit_where(Fault::ChangeCutShort, self.torn() > before);
            }
            End::ReadQuickly => {
                self.up().iter().for_each(|(process, _)| process.read_slowly(Duration::ZERO));
            }
            End::KillBehind(ordinal) => {
                self.story.tell(format_args!("broker {ordinal} is killed, and its journal is behind"));
                coverage.hit(Fault::LaggingJournal);
                let back = self.chance.millis(50, 4000);
                self.kill(ordinal, Some(back));
                self.broker(ordinal).behaviour.held.store(false, Ordering::Relaxed);
            }
        }
        None
    }

    fn torn(&self) -> u64 {
        self.brokers.iter().map(|broker| broker.torn).sum()
    }

    fn cut_off(&mut self, ordinal: u32, others: &[u32], lasting: Duration, fault: Fault) -> Option<InFlight> {
        let touched = self.links.touched();
        for other in others {
            self.links.cut(ordinal, *other);
            self.links.cut(*other, ordinal);
        }
        self.reach.disturb(ordinal);
        ends(lasting, End::Heal(vec![ordinal], touched, fault))
    }

    /// Kills a broker, and changes a bit of one of its files before it comes back.
    fn flip(&mut self, ordinal: u32, suffix: &str, fault: Fault, coverage: &mut Coverage, back: Option<Duration>) {
        let node = self.up_at(ordinal).and_then(|(_, node)| node.membership()).map(|(_, node)| node);
        self.kill(ordinal, back);
        let files = self.broker(ordinal).disk.files();
        // Nobody reads what was set aside.
        let is_such = |path: &str| path.ends_with(suffix) && !path.starts_with("/data/damaged-");
        let files: Vec<_> = files.into_iter().filter(|(path, _)| is_such(&path.to_string_lossy())).collect();
        let Some((path, length)) = self.chance.pick(&files).cloned() else {
            self.story.tell(format_args!("{fault:?}: broker {ordinal} is killed, and has no such file"));
            return;
        };
        // Journals are long and mostly empty: where something was written is more likely to matter.
        let within = if self.chance.one_in(2) { length.min(4096) } else { length };
        let (offset, bit) = (self.chance.below(within), self.chance.below(8) as u8);
        let flipped = self.broker(ordinal).disk.flip_bit(&path, offset, bit);
        let group = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
        if let (".snapshot", Some(node), Some(group)) = (suffix, node, group) {
            self.had_snapshot.insert((node, group));
        }
        if let (".journal", Some(node), Some(journal)) = (suffix, node, path.parent()) {
            // A bit behind the last record is no damage.
            let report = ferrymq_journal::verify(&self.broker(ordinal).disk, journal);
            if report.is_ok_and(|report| !report.problems.is_empty()) {
                self.damaged.insert((node, path.clone()));
            }
        }
        coverage.hit_where(fault, flipped);
        let path = path.display();
        self.story.tell(format_args!(
            "{fault:?}: broker {ordinal} is killed, and bit {bit} of byte {offset} of {path} flips"
        ));
    }

    /// The broker that leads most.
    fn leader(&self) -> Option<u32> {
        let up = self.ordinals_up().into_iter().filter_map(|ordinal| Some((ordinal, self.up_at(ordinal)?.1)));
        let leads = |node: &ferrymq_broker::Node| node.replica_states().iter().filter(|state| state.leading).count();
        up.max_by_key(|(_, node)| leads(node)).map(|(ordinal, _)| ordinal)
    }
}

/// Has a broker read slowly for others, and write again meanwhile what it reads.
fn clean_slowly(process: &Process, node: Node) {
    process.read_slowly(SLOWEST_READ);
    let clean = async move {
        for _ in 0..CLEANINGS {
            node.clean().await;
            tokio::time::sleep(SLOWEST_READ / 2).await;
        }
    };
    // It ends by itself, or with its process.
    drop(process.spawn(clean));
}

fn ends(after: Duration, end: End) -> Option<InFlight> {
    Some(InFlight { until: Instant::now() + after, end })
}
