use Discrepancy::{Doubled, Early, Forged, Lost, NotRejected, Partial, Refused};
use Settlement::{Accept, Discard};

use super::*;

const CONFIRMED: Option<Verdict> = Some(Verdict::Confirmed);
const REFUSED: Option<Verdict> = Some(Verdict::Refused);

/// Token 0 is confirmed at time 1. At time 5 a transaction settles it and issues 1 and 2. The inventory finds these tokens.
fn ledger(settlement: Settlement, verdict: Option<Verdict>, inventory: &[usize]) -> Ledger {
    let mut ledger = Ledger::default();
    let [old, one, two] = [(); 3].map(|()| ledger.issue(Token::default()));
    let publish = ledger.begin(1, Vec::new(), vec![old]);
    ledger.answer(1, publish, Verdict::Confirmed);
    let transaction = ledger.begin(5, vec![(Sighting::default(), settlement)], vec![one, two]);
    if let Some(verdict) = verdict {
        ledger.answer(5, transaction, verdict);
    }
    for (message, token) in (0..).zip(inventory) {
        find(&mut ledger, Sighting { token: *token, message, ..Sighting::default() });
    }
    ledger
}

fn find(ledger: &mut Ledger, sighting: Sighting) {
    ledger.see(sighting);
    ledger.count(sighting, Accept);
}

fn audit(verdict: Option<Verdict>, inventory: &[usize]) -> Vec<(usize, Discrepancy)> {
    Vec::from_iter(ledger(Accept, verdict, inventory).audit())
}

#[test]
fn a_transaction_takes_effect_as_its_client_was_told() {
    assert_eq!(audit(CONFIRMED, &[1, 2]), []);
    assert_eq!(audit(REFUSED, &[0]), []);
    assert_eq!(audit(CONFIRMED, &[0]), [(0, Doubled), (1, Lost), (2, Lost)]);
    assert_eq!(audit(REFUSED, &[1, 2]), [(1, Refused), (2, Refused)]);
    assert_eq!(audit(CONFIRMED, &[1, 2, 2, 3]), [(2, Doubled), (3, Forged)]);
}

#[test]
fn a_transaction_without_an_answer_is_whole_or_nothing() {
    assert_eq!(audit(None, &[0]), []);
    assert_eq!(audit(None, &[1, 2]), []);
    assert_eq!(audit(None, &[]), [(0, Lost)]);
    assert_eq!(audit(None, &[1]), [(2, Partial)]);
    assert_eq!(audit(None, &[0, 1, 2]), [(0, Doubled)]);
}

#[test]
fn a_rejection_takes_effect_with_its_transaction() {
    let dead_lettered = |inventory: &[usize]| {
        let mut ledger = ledger(Discard, None, inventory);
        find(&mut ledger, Sighting { queue: 1, death: Some(DeathReason::Rejected), ..Sighting::default() });
        Vec::from_iter(ledger.audit())
    };
    assert_eq!(dead_lettered(&[1, 2]), []);
    assert_eq!(dead_lettered(&[]), [(0, NotRejected)]);
    assert_eq!(Vec::from_iter(ledger(Discard, None, &[0, 1, 2]).audit()), [(0, Doubled)]);
}

#[test]
fn nothing_is_due_or_expires_before_its_time() {
    let expired = Some(DeathReason::Expired);
    for (at, death, is_early) in [(4, None, true), (5, None, false), (8, expired, true), (9, expired, false)] {
        let mut ledger = Ledger::default();
        let token = ledger.issue(Token { queue: 0, due: 5, expiry: Some(9) });
        ledger.see(Sighting { token, at, death, ..Sighting::default() });
        assert_eq!(ledger.audit().contains(&(token, Early)), is_early, "{at}, {death:?}");
    }
}

#[test]
fn a_backup_may_double_what_moved_meanwhile_and_loses_nothing() {
    let audit =
        |began, verdict, inventory: &[usize]| Vec::from_iter(ledger(Accept, verdict, inventory).audit_backup(began));
    for inventory in [&[0][..], &[1, 2], &[0, 1, 2]] {
        assert_eq!(audit(3, CONFIRMED, inventory), []);
    }
    assert_eq!(audit(3, CONFIRMED, &[]), [(0, Lost)]);
    assert_eq!(audit(3, CONFIRMED, &[0, 1]), [(2, Partial)]);
    assert_eq!(audit(6, CONFIRMED, &[0]), [(0, Doubled), (1, Lost)]);
    assert_eq!(audit(6, REFUSED, &[0, 1, 2]), [(1, Refused)]);
}
