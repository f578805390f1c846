//! Redraws a cluster's status until there is nothing left to do.

use std::{collections::BTreeMap, io::Write, time::Duration};

use ferrymq_api::NodeState;

use crate::mq::{
    Ended, PluginError,
    access::Access,
    paint::Paint,
    status::{bar, concerns, draw, next, not_known},
    view::{Next, View},
    write,
};

/// The polling interval.
const EVERY: Duration = Duration::from_secs(1);

/// Goes to the first column of the first line, and clears what is there.
const CLEAR: &str = "\x1b[H\x1b[2J";

pub(crate) async fn run(access: &Access, name: &str, out: &mut impl Write, paint: Paint) -> Result<Ended, PluginError> {
    let mut emptied = Emptied::default();
    let mut shown = String::new();
    loop {
        let cluster = access.cluster(name).await?;
        let view = View::of(&cluster);
        emptied.see(&view);
        let picture = if paint.is_on() {
            format!("{}{}", draw(&view, paint), emptied.draw())
        } else {
            // Without a terminal, one line per change is more useful than the full picture.
            line(&view, &emptied, paint)
        };
        if picture != shown {
            write(out, &if paint.is_on() { format!("{CLEAR}{picture}") } else { picture.clone() })?;
            shown = picture;
        }
        match &view.next {
            Next::Person(_) => return Ok(Ended::Stalled),
            // Concerns must not fail a script that follows a rollout: a gap in the archive may be much older than the
            // rollout.
            _ if is_over(&view, &emptied) => return Ok(Ended::Well),
            _ => tokio::time::sleep(EVERY).await,
        }
    }
}

/// A paused cluster still moves shards while a broker is draining, and only the brokers report whether one is.
fn is_over(view: &View, emptied: &Emptied) -> bool {
    let may_be_under_way = view.untold && view.is_formed;
    view.is_settled() && !emptied.is_under_way() && !may_be_under_way
}

fn line(view: &View, emptied: &Emptied, paint: Paint) -> String {
    // Show only the concerns that remain at the end. Before that, most just repeat the progress.
    let left = if view.is_settled() { [not_known(view, paint), concerns(view, paint)].concat() } else { String::new() };
    format!("{left}{}/{}: {}\n{}", view.namespace, view.name, next(view, paint), emptied.draw())
}

/// The replica counts of each draining broker: when it was first seen draining, and now.
#[derive(Debug, Default)]
struct Emptied(BTreeMap<String, (i32, i32)>);

impl Emptied {
    fn see(&mut self, view: &View) {
        let draining: BTreeMap<&str, i32> = view
            .brokers
            .iter()
            .filter(|broker| broker.state == NodeState::Draining)
            .filter_map(|broker| Some((broker.name.as_str(), broker.replicas?)))
            .collect();
        self.0.retain(|name, _| draining.contains_key(name.as_str()));
        for (name, holds) in draining {
            let (first, now) = self.0.entry(name.to_owned()).or_insert((holds, holds));
            (*first, *now) = ((*first).max(holds), holds);
        }
    }

    fn is_under_way(&self) -> bool {
        self.0.values().any(|(_, now)| *now > 0)
    }

    fn draw(&self) -> String {
        let broker = |(name, (first, now)): (&String, &(i32, i32))| {
            format!("{name} is emptied  {}  {now} shards to go\n", bar(first - now, *first))
        };
        self.0.iter().map(broker).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mq::view::tests::{catching_up, untold};

    fn draining(holds: i32) -> View {
        let mut cluster = catching_up();
        let node = &mut cluster.status.as_mut().unwrap().nodes[2];
        (node.state, node.replicas) = (NodeState::Draining, Some(holds));
        View::of(&cluster)
    }

    #[test]
    fn a_broker_that_is_emptied_has_a_bar_that_fills() {
        let mut emptied = Emptied::default();
        emptied.see(&draining(12));
        emptied.see(&draining(4));
        assert_eq!(emptied.draw(), "orders-2 is emptied  [####################----------]  4 shards to go\n");
        assert!(emptied.is_under_way());
        emptied.see(&draining(0));
        assert!(!emptied.is_under_way());
    }

    #[test]
    fn one_that_stays_after_all_has_none() {
        let mut emptied = Emptied::default();
        emptied.see(&draining(12));
        emptied.see(&View::of(&catching_up()));
        assert_eq!(emptied.draw(), "");
    }

    #[test]
    fn a_paused_cluster_is_followed_while_no_broker_tells_whether_one_is_emptied() {
        let paused = |mut cluster: ferrymq_api::MessageQueue| {
            cluster.spec.paused = true;
            View::of(&cluster)
        };
        let (view, none) = (paused(untold()), Emptied::default());
        assert!(view.is_settled() && !is_over(&view, &none));
        assert!(line(&view, &none, Paint::PLAIN).starts_with("shards    not known: "));
        assert!(is_over(&paused(catching_up()), &none));

        // None will ever tell of these.
        let (mut unformed, mut stopped) = (untold(), untold());
        unformed.status.as_mut().unwrap().formation = None;
        stopped.status.as_mut().unwrap().nodes.clear();
        assert!(is_over(&paused(unformed), &none) && is_over(&paused(stopped), &none));
    }

    #[test]
    fn where_nobody_looks_a_line_says_what_goes_on() {
        let said = line(&View::of(&catching_up()), &Emptied::default(), Paint::PLAIN);
        assert!(said.starts_with("shop/orders: all 3 brokers serve; 4 of 13 shards miss mirrors"), "{said}");
    }

    #[test]
    fn what_is_not_good_is_said_at_the_end() {
        let mut cluster = catching_up();
        let conditions = &mut cluster.status.as_mut().unwrap().conditions;
        (conditions[0].status, conditions[1].status) = ("True".to_owned(), "False".to_owned());
        let said = line(&View::of(&cluster), &Emptied::default(), Paint::PLAIN);
        assert_eq!(said, "shop/orders: there is nothing to do\n");

        let storage = &mut cluster.status.as_mut().unwrap().conditions[3];
        (storage.type_, storage.status) = ("StorageReady".to_owned(), "False".to_owned());
        (storage.reason, storage.message) = ("VolumeGoing".to_owned(), "somebody deleted data-orders-1".to_owned());
        let view = View::of(&cluster);
        assert!(view.is_settled());
        assert_eq!(
            line(&view, &Emptied::default(), Paint::PLAIN),
            "not good  StorageReady=False VolumeGoing: somebody deleted data-orders-1\n\
             shop/orders: there is nothing to do for the operator; what is not good may need you\n"
        );
    }
}
