//! A broker that is taken out of its cluster while it runs, in the steps in which the operator does that.

use std::time::Duration;

use ferrymq_broker::Node;
use ferrymq_replication::simulation::Process;
use ferrymq_testkit::Chance;
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use crate::{
    Failure,
    reach::Reach,
    world::{Directory, LOOK, World, lock},
};

/// Where all is well, a broker is out within this time.
const REMOVE_WITHIN: Duration = Duration::from_secs(120);
/// Twice this is less than the time for which a broker stays out of reach after another fault has ended.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// The removal of the last broker.
pub(crate) struct Removal {
    ordinal: u32,
    /// Ends when the cluster lists it no more; none once its process was ended.
    steps: Option<JoinHandle<()>>,
}

impl World {
    /// Has the last broker emptied and taken out, whatever else happens meanwhile.
    pub(crate) fn begin_removal(&mut self) {
        let Some(ordinal) = self.brokers.last().map(|broker| broker.ordinal) else { return };
        self.story.tell(format_args!("Remove: broker {ordinal} is to be emptied, and taken out"));
        let steps = take_out(ordinal, self.directory.clone(), self.reach.clone(), self.chance.branch(90));
        self.removal = Some(Removal { ordinal, steps: Some(tokio::spawn(steps)) });
    }

    /// Ends the process of a broker that was taken out.
    pub(crate) fn look_at_removal(&mut self) {
        let Some(Removal { ordinal, steps }) = &mut self.removal else { return };
        let ordinal = *ordinal;
        if steps.take_if(|steps| steps.is_finished()).is_some() {
            self.story.tell(format_args!("broker {ordinal} is out of the cluster, and is ended for good"));
            self.kill(ordinal, None);
            self.reach.calm(ordinal);
        }
    }

    /// It was taken out, and never starts again.
    pub(crate) fn is_removed(&self, ordinal: u32) -> bool {
        self.removal.as_ref().is_some_and(|removal| removal.ordinal == ordinal && removal.steps.is_none())
    }

    /// Waits until a broker that is to go has gone, and forgets it: no fault may be under way. Returns whether there was one.
    ///
    /// # Errors
    ///
    /// It does not go in time.
    pub(crate) async fn end_removal(&mut self) -> Result<bool, Failure> {
        let Some(ordinal) = self.removal.as_ref().map(|removal| removal.ordinal) else { return Ok(false) };
        let until = Instant::now() + REMOVE_WITHIN;
        while !self.is_removed(ordinal) {
            if Instant::now() > until {
                let state = self.describe().await;
                return Err(self.failure(format_args!("broker {ordinal} is not taken out in time: {state}")));
            }
            self.pass(LOOK).await?;
        }
        self.brokers.pop();
        self.removal = None;
        Ok(true)
    }
}

/// Asks any other broker for the step that is next by what that one says, until one lists this broker no more.
async fn take_out(ordinal: u32, directory: Directory, reach: Reach, mut chance: Chance) {
    sleep(chance.millis(0, 3000)).await;
    let mut may_be_out = false;
    loop {
        sleep(chance.millis(100, 500)).await;
        if may_be_out {
            // Again and again: the end of another fault does not bring it back.
            reach.disturb(ordinal);
        }
        let others: Vec<(Process, Node)> = lock(&directory).iter().take(ordinal as usize).flatten().cloned().collect();
        let Some((process, node)) = chance.pick(&others).cloned() else { continue };
        let asked = node.clone();
        let view = timeout(ANSWER_WITHIN, process.spawn(async move { asked.cluster().await })).await;
        let Ok(Ok(Ok(view))) = view else { continue };
        let step = match view.nodes.iter().find(|listed| listed.ordinal == ordinal) {
            None => return,
            Some(listed) if !listed.draining => process.spawn(async move { node.drain(ordinal, true).await }),
            Some(listed) if listed.replicas > 0 => continue,
            Some(_) => {
                may_be_out = true;
                reach.disturb(ordinal);
                process.spawn(async move { node.remove_node(ordinal).await })
            }
        };
        // What came of it shows in the next view.
        let _ = timeout(ANSWER_WITHIN, step).await;
    }
}
