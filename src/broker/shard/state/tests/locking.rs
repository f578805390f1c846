//! A delivery that left after the shard was unlocked could fall behind a resync, and reach a second consumer too.

use super::*;

#[test]
fn a_delivery_is_sent_while_its_shard_is_locked() {
    let was_locked = Arc::new(Mutex::new(Vec::new()));
    let shard = Arc::new_cyclic(|shard: &Weak<Mutex<ShardState>>| {
        let (shard, was_locked) = (shard.clone(), was_locked.clone());
        let act = move |action| {
            if matches!(action, Action::Deliver { .. }) {
                was_locked.lock().unwrap().push(shard.upgrade().unwrap().try_lock().is_err());
            }
        };
        Mutex::new(ShardState::new(1, Box::new(act), None))
    });
    apply(&mut shard.lock().unwrap(), 1, |commands| commands.create(QUEUE));
    shard.lock().unwrap().lead(1, BTreeSet::new());
    assert_eq!(shard.lock().unwrap().attach(2, &attachment(7)), Some(true));
    apply(&mut shard.lock().unwrap(), 2, |commands| commands.enqueue(QUEUE, &message(1)));
    assert_eq!(*was_locked.lock().unwrap(), [true]);
}
