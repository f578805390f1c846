//! Moves or copies the messages of one queue, slice by slice: read, publish, await confirms, save progress,
//! acknowledge.
//!
//! ```text
//!   RabbitMQ --slice--> Publishing --FerryMQ confirms--> Confirmed --RabbitMQ took the acknowledgement--> Settled
//!                          |                                |                                               |
//!                          +------- stopped, or a connection lost: `catch_up` looks what became of it ------+
//! ```
//!
//! Invariant: a message is acknowledged in RabbitMQ only after FerryMQ's confirm is recorded on disk.

use std::{collections::HashSet, time::Duration};

use lapin::{
    message::Delivery,
    options::{BasicAckOptions, BasicQosOptions},
};

use super::{
    Errand, ImportError,
    digest::Digest,
    link::{AmqpClient, Count},
    links::AmqpClients,
    message::{Message, Without, deliveries_of},
    plan::NewQueue,
    reader::Reader,
    rules::{Amount, Rules},
    state::{QueueProgress, Stage},
    totals::Totals,
    walk::{CUT_SHORT, NOT_READ, walk},
    window::Window,
    writer::Writer,
};

/// How many connections may be lost in a row without a message being moved.
const TRIES: u32 = 5;
/// The pause before the first reconnect. It doubles for each further one.
const PAUSE: Duration = Duration::from_millis(500);

/// Moves the messages that `queue` has now, or stops earlier if it is empty.
///
/// # Errors
///
/// Fails if a broker refuses, times out or keeps disconnecting, or if a message is unreadable or FerryMQ would refuse
/// it.
pub(super) async fn run(
    errand: &Errand,
    links: &mut AmqpClients,
    totals: &mut Totals,
    queue: &NewQueue,
) -> Result<QueueProgress, ImportError> {
    let mut goal = None;
    let (mut tries, mut reached_before) = (0, None);
    loop {
        let error = match attempt(errand, links, totals, queue, &mut goal).await {
            Ok(reached) => return Ok(reached),
            Err(error) => error,
        };
        let reached = errand.folder.read(&errand.of, &queue.name)?.map(|reached| reached.moved);
        tries = if reached == reached_before { tries + 1 } else { 1 };
        reached_before = reached;
        if !error.is_passing() || tries > TRIES {
            return Err(error);
        }
        errand.progress.say(&format!("{error}; connecting again ({tries} of {TRIES})"));
        tokio::time::sleep(PAUSE * 2u32.pow(tries - 1)).await;
        links.forget().await;
    }
}

async fn attempt(
    errand: &Errand,
    links: &mut AmqpClients,
    totals: &mut Totals,
    queue: &NewQueue,
    goal: &mut Option<u64>,
) -> Result<QueueProgress, ImportError> {
    links.open(errand).await?;
    let (from, to) = links.both()?;
    let window = Window::new(errand.window, queue.mean_bytes);
    let reader = Reader::new(from, &queue.name).await?;
    let writer = Writer::new(to, &queue.name).await?;
    let written = errand.folder.read(&errand.of, &queue.name)?;
    let mut count = if written.is_some() {
        // The unsettled messages of the interrupted attempt are still being requeued.
        from.settled_count(reader.channel(), &queue.name).await?
    } else {
        from.count(reader.channel(), &queue.name).await?
    };
    if queue.is_quorum {
        count = totals.believed(from, reader.channel(), &queue.name, count).await?;
    }
    let left = count.messages;
    let rules = errand.rules(queue).await?;
    if left > 0 {
        rules.check_times(&queue.in_rabbitmq).map_err(|reason| would_drop(&queue.name, reason))?;
    }
    let mut reached = match written {
        Some(reached) => reached,
        None => {
            let there = to.count(&to.channel().await?, &queue.name).await?.messages;
            QueueProgress::begun(&errand.of, &queue.name, left, there)
        }
    };
    // Use the saved delivery count, because reading a message would raise it. Stop at half the limit, because the
    // counts of deliveries that never arrived are unknown. `--despite-delivery-limit` allows one attempt: the first one
    // sets `goal`.
    let insists = errand.despite_delivery_limit && goal.is_none();
    // A limit of 0 drops every requeued message: all that a copy reads, and the slice at which a move fails.
    let reads = left > 0 || (errand.of.copy && reached.goal > 0);
    if let Some(limit) = queue.delivery_limit.filter(|_| !insists)
        && (reached.deliveries >= limit.div_ceil(2).max(1) || (reads && limit == 0))
    {
        let (queue, deliveries) = (queue.name.clone(), reached.deliveries);
        return Err(match errand.of.copy {
            true => ImportError::WornOut { queue, deliveries, limit },
            false => ImportError::TriedTooOften { queue, deliveries, limit },
        });
    }
    let count_again = || from.settled_count(reader.channel(), &queue.name);
    let left = totals.after_acknowledging(&mut reached, left, from.patience, count_again).await?;
    let limit = queue.delivery_limit.filter(|_| errand.of.copy);
    let mut mover = Mover {
        errand,
        from,
        to,
        reader,
        writer,
        window,
        reached,
        limit,
        rules,
        ours: Amount::default(),
        is_counted: false,
        acknowledged: HashSet::new(),
    };
    mover.catch_up(left).await?;
    if mover.reached.there_before == 0 {
        mover.ours = Amount { messages: mover.reached.moved, bytes: mover.reached.bytes };
    }
    let now = if errand.of.copy {
        // RabbitMQ still has the copied messages, so `left` includes them.
        mover.reached.goal.max(left)
    } else {
        let known = u64::try_from(mover.reached.known.len()).unwrap_or(u64::MAX);
        mover.reached.moved + left.saturating_sub(known)
    };
    mover.reached.goal = *goal.get_or_insert(now);
    // A quorum queue does not requeue slices already read when its leader changes, and its totals are too stale for
    // this check.
    mover.carry_on((errand.of.copy && !queue.is_quorum).then_some(totals)).await
}

fn would_drop(queue: &str, reason: &'static str) -> ImportError {
    ImportError::WouldDrop { queue: queue.to_owned(), reason }
}

/// A queue that is being moved.
struct Mover<'a> {
    errand: &'a Errand,
    from: &'a AmqpClient,
    to: &'a AmqpClient,
    reader: Reader<'a>,
    writer: Writer<'a>,
    window: Window,
    reached: QueueProgress,
    /// How often RabbitMQ delivers a requeued message before it drops it.
    limit: Option<u64>,
    rules: Rules,
    /// What was published since the queue was last seen empty in FerryMQ.
    ours: Amount,
    /// Whether the saved delivery count includes this attempt.
    is_counted: bool,
    /// The digests of the last slice that this try acknowledged.
    acknowledged: HashSet<Digest>,
}

impl Mover<'_> {
    /// Resolves the messages that were in flight when the import was interrupted. RabbitMQ has `left` messages.
    async fn catch_up(&mut self, left: u64) -> Result<(), ImportError> {
        match self.reached.stage.clone() {
            Stage::Settled => {}
            Stage::Publishing { count } => {
                let stored = self.stored(count).await?;
                for (digest, bytes) in &stored {
                    self.reached.add(digest, *bytes, Without::default());
                }
                if !self.errand.of.copy {
                    self.reached.known.add_stored(stored.into_iter().map(|(digest, _)| digest));
                }
            }
            Stage::Confirmed { messages } => {
                let unless_taken = self.reached.unless_taken(messages.len());
                let doubled = self.reached.known.add_confirmed(messages, left, unless_taken);
                self.reached.doubled += u64::try_from(doubled).unwrap_or(u64::MAX);
            }
        }
        self.settled()?;
        if self.errand.of.copy { self.pass_over_copied(left).await } else { Ok(()) }
    }

    /// Returns which of `count` unconfirmed messages FerryMQ has stored.
    async fn stored(&mut self, count: u64) -> Result<Vec<(Digest, u64)>, ImportError> {
        let (queue, confirmed) = (&self.reached.queue.clone(), self.reached.there_before + self.reached.moved);
        let now = self.to.settled_count(&self.to.channel().await?, queue).await?;
        // Consumers take from the head of the queue. If nothing was ahead of these messages, the missing ones may have
        // been consumed.
        let taken = if confirmed == 0 { count.saturating_sub(now.messages) } else { 0 };
        if now.consumers == 0 && now.messages == confirmed {
            self.reached.doubled += if self.reached.may_expire { count } else { taken };
            return Ok(Vec::new());
        }
        let mut why = "is in use, or its messages expire or have priorities".to_owned();
        if now.consumers == 0 && now.messages > confirmed {
            match walk(self.errand, self.to, &mut self.reached, &self.rules, count).await? {
                Some(found) if found.holds(&self.reached) => {
                    // If other publishers' messages came in between, or reading stalled, as many of ours may lie beyond
                    // the part that was read.
                    let not_found = count.saturating_sub(u64::try_from(found.behind.len()).unwrap_or(u64::MAX));
                    self.reached.doubled += not_found.min(now.messages.saturating_sub(found.messages) + taken);
                    return Ok(found.behind);
                }
                Some(found) if found.messages < confirmed => {
                    why = format!("could not be read beyond its first {} messages ({CUT_SHORT})", found.messages);
                }
                Some(_) => {}
                None => NOT_READ.clone_into(&mut why),
            }
        }
        let line = format!(
            "queue '{queue}' in FerryMQ {why}, so that up to {count} messages cannot be told from those that are there: \
             they may come twice"
        );
        self.errand.progress.say(&line);
        self.reached.doubled += count;
        Ok(Vec::new())
    }

    /// Reads past the messages that were already copied, which RabbitMQ has kept. It has `left` messages.
    async fn pass_over_copied(&mut self, left: u64) -> Result<(), ImportError> {
        // Wait rather than retry: a delivery that arrives after its consumer is gone is requeued, which raises its
        // delivery count and can change the order.
        self.reader.count_on(left.min(self.reached.moved));
        let (mut passed, mut digest) = (0, Digest::default());
        let errand = self.errand;
        let changed = |reached: &QueueProgress| ImportError::Changed {
            queue: reached.queue.clone(),
            copied: reached.moved,
            file: errand.folder.file(&reached.queue),
        };
        while passed < self.reached.moved {
            let most = usize::try_from(self.reached.moved - passed).unwrap_or(usize::MAX);
            let messages = self.read(most.min(self.window.size().into())).await?;
            if messages.is_empty() {
                return Err(changed(&self.reached));
            }
            self.refuse_worn_out(&messages)?;
            for message in messages {
                digest = digest.followed_by(&message.digest);
                passed += 1;
            }
        }
        if digest == self.reached.digest { Ok(()) } else { Err(changed(&self.reached)) }
    }

    /// Moves messages until the goal is reached or none are left. With `totals`, then checks that all messages read are
    /// still unsettled.
    async fn carry_on(mut self, totals: Option<&mut Totals>) -> Result<QueueProgress, ImportError> {
        let mut may_go_on = Ok(());
        while may_go_on.is_ok() {
            let left = usize::try_from(self.reached.goal.saturating_sub(self.reached.moved)).unwrap_or(usize::MAX);
            let most = left.saturating_add(self.reached.known.len()).min(self.window.size().into());
            if most == 0 {
                break;
            }
            // Check before reading, because RabbitMQ counts each requeue. Messages that FerryMQ already has need no
            // room.
            let there =
                self.count_with_room(Amount { messages: u64::from(self.reached.known.len() == 0), bytes: 0 }).await?;
            let room = usize::try_from(self.rules.room(there.messages)).unwrap_or(usize::MAX);
            let messages = self.read(most.min(room.max(1))).await?;
            if messages.is_empty() {
                break;
            }
            // Publish before checking the delivery limit: RabbitMQ drops messages at their limit when they are
            // requeued.
            self.carry(&messages).await?;
            self.report_dropped(&messages);
            may_go_on = self.refuse_worn_out(&messages);
        }
        if let Some(totals) = totals {
            let QueueProgress { queue, moved, .. } = &self.reached;
            may_go_on = may_go_on.and(totals.check_held(self.from, self.reader.channel(), queue, *moved).await);
        }
        self.reached.doubled += u64::try_from(self.reached.known.forget()).unwrap_or(u64::MAX);
        self.count_anew();
        self.settled()?;
        self.reader.give_back().await;
        may_go_on?;
        Ok(self.reached)
    }

    /// Moves one slice.
    async fn carry(&mut self, messages: &[Message]) -> Result<(), ImportError> {
        let mut known = self.reached.known.clone();
        let is_new = |message: &&Message| !known.take(&message.digest, message.redelivered);
        let new: Vec<&Message> = messages.iter().filter(is_new).collect();
        // Check all before publishing any: a refusal by FerryMQ would leave the earlier messages in doubt, on every
        // run.
        for message in &new {
            message.check(self.errand.user()).map_err(|reason| ImportError::Unfit {
                queue: self.reached.queue.clone(),
                bytes: message.bytes(),
                routing_key: message.routing_key.as_str().to_owned(),
                reason,
            })?;
        }
        // RabbitMQ does not report that it requeued a slice or lost its acknowledgement. Such messages are published
        // anyway, because a different message may have the same digest.
        let again =
            new.iter().filter(|message| message.redelivered && self.acknowledged.contains(&message.digest)).count();
        self.reached.doubled += u64::try_from(again).unwrap_or(u64::MAX);
        // Later redeliveries only show in the final counts.
        let redelivered = new.iter().filter(|message| message.redelivered).count();
        self.reached.redelivered += u64::try_from(redelivered - again).unwrap_or(u64::MAX);
        if !new.is_empty() {
            self.publish(&new).await?;
        }
        for message in new {
            self.reached.add(&message.digest, message.bytes(), message.without);
        }
        if !self.errand.of.copy {
            let messages: Vec<Digest> = messages.iter().map(|message| message.digest).collect();
            self.acknowledged = messages.iter().copied().collect();
            self.reached.stage = Stage::Confirmed { messages };
            self.reached.known = known;
            self.errand.folder.write(&self.reached, true)?;
        }
        self.acknowledge(messages).await?;
        self.count_anew();
        self.settled()?;
        let QueueProgress { queue, moved, goal, bytes, .. } = &self.reached;
        self.errand.progress.at(queue, *moved, *goal, *bytes);
        Ok(())
    }

    /// Returns what the queue has in FerryMQ, if `more` fits in.
    async fn count_with_room(&mut self, more: Amount) -> Result<Count, ImportError> {
        let there = self.writer.count().await?;
        if there.messages == 0 {
            self.ours = Amount::default();
        }
        self.rules.check_length(there.messages, self.ours, more).map_err(|why| would_drop(&self.reached.queue, why))?;
        Ok(there)
    }

    /// Publishes messages if they fit, and checks that the queue has kept them: a full one confirms what it drops.
    async fn publish(&mut self, messages: &[&Message]) -> Result<(), ImportError> {
        let (count, bytes) = (messages.len() as u64, messages.iter().map(|message| message.bytes()).sum());
        let before = self.count_with_room(Amount { messages: count, bytes }).await?;
        self.reached.may_expire |=
            self.rules.has_ttl() || messages.iter().any(|it| it.properties.expiration().is_some());
        self.reached.stage = Stage::Publishing { count };
        self.errand.folder.write(&self.reached, true)?;
        self.writer.publish(messages).await?;
        self.ours = Amount { messages: self.ours.messages + count, bytes: self.ours.bytes + bytes };
        let after = self.writer.count().await?;
        let is_explained =
            self.errand.admin.is_some() || self.reached.may_expire || before.consumers.max(after.consumers) > 0;
        if is_explained || after.messages >= before.messages + count {
            return Ok(());
        }
        Err(would_drop(
            &self.reached.queue,
            "it has not grown by all that was published. A program gets from it, or a limit of a Topic or a policy has \
             dropped messages, and would again; give --with-admin, which sees such limits",
        ))
    }

    /// Acknowledges `messages` and all earlier ones at once, and waits until RabbitMQ has processed that. A copy
    /// acknowledges nothing.
    async fn acknowledge(&self, messages: &[Message]) -> Result<(), ImportError> {
        let Some(last) = messages.last().filter(|_| !self.errand.of.copy) else { return Ok(()) };
        let channel = self.reader.channel();
        let done = async {
            channel.basic_ack(last.tag, BasicAckOptions { multiple: true }).await?;
            // Unlike the acknowledgement, this gets a reply, and it is processed in order.
            channel.basic_qos(1, BasicQosOptions::default()).await
        };
        done.await.map_err(|error| self.reader.fault("acknowledgements", &error))
    }

    /// Resets the delivery count of a move. Moved messages are not redelivered; copied ones are, on every run.
    fn count_anew(&mut self) {
        if !self.errand.of.copy {
            (self.reached.deliveries, self.is_counted) = (0, false);
        }
    }

    fn settled(&mut self) -> Result<(), ImportError> {
        self.reached.stage = Stage::Settled;
        self.errand.folder.write(&self.reached, false)
    }

    async fn read(&mut self, most: usize) -> Result<Vec<Message>, ImportError> {
        let (folder, reached) = (&self.errand.folder, &mut self.reached);
        // Save the delivery count before reading and as messages arrive, because RabbitMQ also counts an interrupted
        // read.
        if most > 0 && !self.is_counted {
            self.is_counted = true;
            reached.deliveries += 1;
            folder.write(reached, false)?;
        }
        let note = |delivery: &Delivery| -> Result<(), ImportError> {
            let deliveries = deliveries_of(delivery).saturating_add(1);
            if deliveries > reached.deliveries {
                reached.deliveries = deliveries;
                folder.write(reached, false)?;
            }
            Ok(())
        };
        let slice = self.reader.slice(u16::try_from(most).unwrap_or(u16::MAX), note).await?;
        let user = self.errand.user();
        let messages: Vec<_> = slice
            .into_iter()
            .map(|delivery: Delivery| Message::new(delivery, user, self.rules.keeps_expiration))
            .collect();
        self.window.learn(messages.len(), messages.iter().map(Message::bytes).sum());
        Ok(messages)
    }

    /// Ends a copy at half the delivery limit, because reading the count costs another delivery.
    fn refuse_worn_out(&self, messages: &[Message]) -> Result<(), ImportError> {
        let deliveries = messages.iter().map(|message| message.deliveries).max().unwrap_or(0);
        match self.limit {
            Some(limit) if deliveries >= limit.div_ceil(2) => {
                Err(ImportError::WornOut { queue: self.reached.queue.clone(), deliveries, limit })
            }
            _ => Ok(()),
        }
    }

    /// Reports how many of the copied `messages` are at their delivery limit.
    fn report_dropped(&self, messages: &[Message]) {
        let Some(limit) = self.limit else { return };
        let dropped = messages.iter().filter(|message| message.deliveries >= limit).count();
        if dropped > 0 {
            self.errand.progress.say(&format!(
                "{dropped} messages of queue '{}' are at their delivery limit, so that RabbitMQ drops or dead-letters them \
                 now; they were copied, and may be in FerryMQ alone: do not empty the queue there",
                self.reached.queue
            ));
        }
    }
}
