use crate::machine::Written;
use crate::transaction::records::Record;
use crate::transaction::testing::{Driver, TIMEOUT_MS, with_transaction_version};
use crate::transaction::{Command, ExpectedOutcome, Filter, OpenTransaction, Producer, Reply, SHARED_EPOCH};
use compact_str::CompactString;
use ottla_types::ErrorCode;
use std::sync::Arc;

const COMMIT: bool = true;
const ABORT: bool = false;
const LAST_EPOCH: i16 = i16::MAX - 1;

fn after(producer: Producer, more: i16) -> Producer {
    Producer {
        epoch: producer.epoch + more,
        ..producer
    }
}

/// Returns a coordinator, and the producer of `x`, which has an open transaction with one partition.
fn ongoing(version: i16) -> (Driver, Producer) {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    assert_eq!(driver.add("x", producer, &[0], version), ErrorCode::None);
    (driver, producer)
}

#[test]
fn a_transaction_is_complete_once_all_partitions_have_their_markers() {
    for version in [0, 2] {
        for (commit, prepared, complete) in [
            (COMMIT, "PrepareCommit", "CompleteCommit"),
            (ABORT, "PrepareAbort", "CompleteAbort"),
        ] {
            let mut driver = Driver::new();
            let producer = driver.begin("x", None).unwrap();
            assert_eq!((producer.epoch, driver.state("x").as_str()), (0, "Empty"));
            assert_eq!(driver.add("x", producer, &[0, 1], version), ErrorCode::None);
            assert_eq!(driver.state("x"), "Ongoing");
            assert!(driver.due(false).is_empty());
            let next = driver.end("x", producer, commit, version).unwrap();
            assert_eq!(next, after(producer, if version == 2 { 1 } else { 0 }));
            assert_eq!(driver.state("x"), prepared);
            assert_eq!(driver.add("x", next, &[0], version), ErrorCode::ConcurrentTransactions);
            let markers = driver.settle();
            assert_eq!(markers.len(), 1);
            assert_eq!((markers[0].producer, markers[0].commit), (next, commit));
            assert_eq!(markers[0].partitions, [("t".into(), 0), ("t".into(), 1)]);
            assert_eq!(driver.state("x"), complete);
            assert_eq!(driver.add("x", next, &[0], version), ErrorCode::None);
        }
    }
}

#[test]
fn transaction_markers_are_sent_again_after_a_coordinator_change() {
    let (mut driver, producer) = ongoing(0);
    let messenger = driver.ask(Command::Due {
        round: 0,
        is_first: true,
    });
    assert!(!driver.answers.contains_key(&messenger));
    driver.end("x", producer, COMMIT, 0).unwrap();
    let Some(Reply::Due(markers)) = driver.answers.remove(&messenger) else {
        panic!("nothing to tell");
    };
    assert!(driver.due(false).is_empty(), "nobody is told twice");
    assert_eq!(driver.due(true), markers, "unless somebody begins anew");
    driver.reload();
    assert_eq!(driver.due(false), markers);
    // A repeated or late confirmation has no effect.
    driver.confirm_marker(&markers[0]);
    driver.confirm_marker(&markers[0]);
    assert_eq!(driver.state("x"), "CompleteCommit");
}

/// The table follows KIP-890, and includes delayed requests for the previous transaction.
#[test]
fn a_new_coordinator_returns_no_markers_for_the_round_of_the_previous_one() {
    let (mut driver, producer) = ongoing(0);
    driver.end("x", producer, true, SHARED_EPOCH).unwrap();
    assert_eq!(driver.due(true).len(), 1);
    let round = driver.machine.round;
    driver.reload();
    let again = Command::Due { round, is_first: false };
    assert!(matches!(driver.run(again), Reply::Refused(ErrorCode::NotCoordinator)));
    assert_eq!(driver.due(true).len(), 1);
}

#[test]
fn retries_in_transaction_version_0_write_a_record_before_the_response() {
    let (mut driver, producer) = ongoing(0);
    driver.end("x", producer, true, SHARED_EPOCH).unwrap();
    driver.settle();
    let written = driver.log.len();
    assert_eq!(driver.end("x", producer, true, SHARED_EPOCH), Ok(producer));
    assert!(driver.log.len() > written);
    driver.add("x", producer, &[0], SHARED_EPOCH);
    let written = driver.log.len();
    assert_eq!(driver.add("x", producer, &[0], SHARED_EPOCH), ErrorCode::None);
    assert!(driver.log.len() > written);
}

#[test]
fn end_txn_responses_depend_on_state_epoch_and_transaction_version() {
    const FENCED: Result<i16, ErrorCode> = Err(ErrorCode::ProducerFenced);
    const INVALID: Result<i16, ErrorCode> = Err(ErrorCode::InvalidTxnState);
    const BUSY: Result<i16, ErrorCode> = Err(ErrorCode::ConcurrentTransactions);
    // Requests: abort and commit with the previous epoch, then abort and commit with the current epoch. The result is
    // the producer's next epoch.
    for (version, state, [old_abort, old_commit, abort, commit]) in [
        (2, "Empty", [FENCED, FENCED, Ok(1), Ok(1)]),
        (2, "Ongoing", [FENCED, FENCED, Ok(1), Ok(1)]),
        (2, "PrepareCommit", [BUSY; 4]),
        (2, "PrepareAbort", [BUSY; 4]),
        (2, "CompleteCommit", [INVALID, Ok(0), Ok(1), Ok(1)]),
        (2, "CompleteAbort", [Ok(0), FENCED, Ok(1), Ok(1)]),
        (0, "Empty", [FENCED, FENCED, INVALID, INVALID]),
        (0, "Ongoing", [FENCED, FENCED, Ok(0), Ok(0)]),
        (0, "PrepareCommit", [FENCED, FENCED, BUSY, BUSY]),
        (0, "PrepareAbort", [FENCED, FENCED, BUSY, BUSY]),
        (0, "CompleteCommit", [FENCED, FENCED, INVALID, Ok(0)]),
        (0, "CompleteAbort", [FENCED, FENCED, Ok(0), INVALID]),
    ] {
        for (old, kind, expected) in [
            (true, ABORT, old_abort),
            (true, COMMIT, old_commit),
            (false, ABORT, abort),
            (false, COMMIT, commit),
        ] {
            let mut driver = Driver::new();
            let mut now = driver.begin("x", None).unwrap();
            if state != "Empty" {
                driver.add("x", now, &[0], version);
            }
            if !["Empty", "Ongoing"].contains(&state) {
                now = driver.end("x", now, state.ends_with("Commit"), version).unwrap();
            }
            if state.starts_with("Complete") {
                driver.settle();
            }
            assert_eq!(driver.state("x"), state);
            let asked = if old { after(now, -1) } else { now };
            let answer = driver.end("x", asked, kind, version);
            let answer = answer.map(|next| next.epoch - now.epoch);
            assert_eq!(answer, expected, "version {version}, {state}, old {old}, commit {kind}");
        }
    }
}

#[test]
fn a_commit_after_the_timeout_is_fenced() {
    for version in [0, 2] {
        let (mut driver, producer) = ongoing(version);
        driver.sleep(2 * i64::from(TIMEOUT_MS));
        driver.settle();
        assert_eq!(driver.state("x"), "CompleteAbort");
        assert_eq!(
            driver.end("x", producer, COMMIT, version),
            Err(ErrorCode::ProducerFenced)
        );
    }
}

/// A coordinator that was replaced sees the transaction as empty. It cannot commit the record, so it never answers.
#[test]
fn the_commit_of_an_empty_transaction_is_written_to_the_log() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    assert_eq!(driver.end("x", producer, COMMIT, 2), Ok(after(producer, 1)));
    driver.reload();
    assert_eq!(driver.state("x"), "CompleteCommit");
    assert_eq!(driver.end("x", producer, COMMIT, 2), Ok(after(producer, 1)));
}

#[test]
fn a_transaction_that_a_power_failure_may_have_erased_is_not_committed() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    driver.world.power_failed_at = Some(driver.world.now);
    driver.reload();
    assert_eq!(driver.end("x", producer, COMMIT, 2), Err(ErrorCode::InvalidTxnState));
    assert_eq!(driver.end("x", producer, ABORT, 2), Ok(after(producer, 1)));
}

#[test]
fn a_new_coordinator_recognizes_a_repeated_init_producer_id_request() {
    let mut driver = Driver::new();
    driver.world.image = with_transaction_version(2);
    let first = driver.begin("x", None).unwrap();
    let second = driver.begin("x", Some(first)).unwrap();
    driver.reload();
    assert_eq!(driver.begin("x", Some(first)), Ok(second));
}

#[test]
fn a_new_producer_fences_the_old_one_and_waits_for_the_end_of_its_transaction() {
    for version in [0, 2] {
        let (mut driver, old) = ongoing(version);
        assert_eq!(driver.begin("x", None), Err(ErrorCode::ConcurrentTransactions));
        assert_eq!(driver.state("x"), "PrepareAbort");
        assert_eq!(driver.begin("x", None), Err(ErrorCode::ConcurrentTransactions));
        let markers = driver.settle();
        assert!(!markers[0].commit && markers[0].producer.epoch > old.epoch);
        let new = driver.begin("x", None).unwrap();
        assert!(new.id == old.id && new.epoch > markers[0].producer.epoch);
        assert_eq!(driver.add("x", old, &[0], version), ErrorCode::ProducerFenced);
        assert_eq!(driver.end("x", old, COMMIT, version), Err(ErrorCode::ProducerFenced));
        assert_eq!(driver.begin("x", Some(old)), Err(ErrorCode::ProducerFenced));
        assert_eq!(driver.add("x", new, &[0], version), ErrorCode::None);
    }
}

#[test]
fn producers_can_retry_init_producer_id_requests() {
    let mut driver = Driver::new();
    let first = driver.begin("x", None).unwrap();
    let second = driver.begin("x", Some(first)).unwrap();
    assert_eq!(second, after(first, 1));
    // The response was lost, so the producer repeats the request.
    assert_eq!(driver.begin("x", Some(first)), Ok(second));
    assert_eq!(driver.begin("x", Some(second)), Ok(after(first, 2)));
    assert_eq!(driver.begin("x", Some(first)), Err(ErrorCode::ProducerFenced));
    // A new producer fences all earlier ones.
    let third = driver.begin("x", None).unwrap();
    assert_eq!(
        driver.begin("x", Some(after(third, -1))),
        Err(ErrorCode::ProducerFenced)
    );
    let stranger = Producer { id: 7, epoch: 0 };
    assert_eq!(driver.begin("x", Some(stranger)), Err(ErrorCode::ProducerFenced));
    assert!(
        driver.begin("y", Some(stranger)).is_ok(),
        "nobody knows this id any more"
    );
}

#[test]
fn producers_get_a_new_id_when_their_epochs_are_exhausted() {
    let mut driver = Driver::new();
    let first = driver.begin("x", None).unwrap();
    let last = Producer {
        epoch: LAST_EPOCH,
        ..first
    };
    for _ in 0..LAST_EPOCH {
        driver.begin("x", None).unwrap();
    }
    // The last epoch is used up by the end of a transaction (transaction version 2).
    assert_eq!(driver.add("x", last, &[0], 2), ErrorCode::None);
    let next = driver.end("x", last, COMMIT, 2).unwrap();
    assert!(next.id != first.id && next.epoch == 0);
    let markers = driver.due(true);
    assert_eq!(
        (markers[0].producer.id, markers[0].producer.epoch),
        (first.id, i16::MAX)
    );
    driver.reload();
    driver.settle();
    let unended = OpenTransaction {
        producer: last,
        topic: "t".into(),
        partition: 0,
    };
    let expected_outcome = driver.run(Command::Fate(unended));
    assert!(
        matches!(
            expected_outcome,
            Reply::Fate(ExpectedOutcome::Ended { commit: true, .. })
        ),
        "its marker was lost"
    );
    assert_eq!(driver.end("x", last, COMMIT, 2), Ok(next), "the answer was lost");
    assert_eq!(driver.add("x", next, &[0], 2), ErrorCode::None);
    assert_eq!(
        driver.end("x", last, COMMIT, 2),
        Err(ErrorCode::InvalidProducerIdMapping)
    );

    // The last epoch is used up by a new producer, by a producer that recovers, and after a transaction that was
    // aborted at the last epoch.
    for (held, is_open) in [(false, false), (true, false), (false, true)] {
        let mut driver = Driver::new();
        (0..=LAST_EPOCH).for_each(|_| assert!(driver.begin("x", None).is_ok()));
        let last = Producer {
            id: driver.describe("x").producer_id,
            epoch: LAST_EPOCH,
        };
        if is_open {
            driver.add("x", last, &[0], 0);
            assert_eq!(driver.begin("x", None), Err(ErrorCode::ConcurrentTransactions));
            assert_eq!(driver.settle()[0].producer.epoch, i16::MAX);
        }
        let next = driver.begin("x", held.then_some(last)).unwrap();
        assert!(next.id != last.id && next.epoch == 0);
        let again = driver.begin("x", Some(last));
        assert_eq!(again.is_ok(), held, "only who said whom he was may ask again");
    }
}

#[test]
fn a_producer_recovers_from_a_timeout_in_its_last_epoch() {
    for aborts in [false, true] {
        let mut driver = Driver::new();
        driver.world.image = with_transaction_version(2);
        (0..LAST_EPOCH).for_each(|_| assert!(driver.begin("x", None).is_ok()));
        let last = driver.begin("x", None).unwrap();
        assert_eq!(driver.add("x", last, &[0], 2), ErrorCode::None);
        driver.sleep(i64::from(TIMEOUT_MS) + 5_000);
        driver.settle();
        assert!(driver.end("x", last, COMMIT, 2).is_err());
        let mut recover = || {
            if aborts {
                driver.end("x", last, ABORT, 2)
            } else {
                driver.begin("x", Some(last))
            }
        };
        let next = recover().unwrap();
        assert!(next.id != last.id && next.epoch == 0);
        assert_eq!(recover(), Ok(next), "the answer was lost");
    }
}

#[test]
fn open_transactions_are_aborted_after_their_timeout_even_after_a_reload() {
    for reloads in [false, true] {
        let (mut driver, producer) = ongoing(0);
        driver.sleep(i64::from(TIMEOUT_MS) - 1_000);
        // Adding partitions does not extend the timeout.
        assert_eq!(driver.add("x", producer, &[1], 0), ErrorCode::None);
        if reloads {
            driver.reload();
        }
        // Half of the interval at which Kafka looks for such transactions.
        driver.sleep(5_000);
        assert_eq!(driver.state("x"), "Ongoing");
        driver.sleep(1_000);
        assert_eq!(driver.state("x"), "PrepareAbort");
        driver.settle();
        assert_eq!(driver.end("x", producer, COMMIT, 0), Err(ErrorCode::ProducerFenced));
        let events = driver.events.iter().map(|event| (event.producer, event.timeout_ms));
        assert_eq!(Vec::from_iter(events), [(producer, TIMEOUT_MS)]);
    }
    // A transaction that is already being committed does not time out.
    let (mut driver, producer) = ongoing(0);
    driver.end("x", producer, COMMIT, 0).unwrap();
    driver.sleep(10 * i64::from(TIMEOUT_MS));
    assert_eq!(driver.state("x"), "PrepareCommit");
}

#[test]
fn a_transaction_whose_end_was_refused_still_times_out() {
    let (mut driver, producer) = ongoing(0);
    let default = driver.world.config.clone();
    driver.world.config = Driver::with(&[("message.max.bytes", "100")]).world.config;
    let refused = driver.end("x", producer, COMMIT, 0);
    assert_eq!(refused, Err(ErrorCode::UnknownServerError));
    driver.sleep(2 * i64::from(TIMEOUT_MS));
    assert_eq!(driver.state("x"), "Ongoing");
    driver.world.config = default;
    driver.sleep(i64::from(TIMEOUT_MS));
    assert_eq!(driver.state("x"), "PrepareAbort");
}

#[test]
fn a_prepared_transaction_without_partitions_is_completed() {
    let mut driver = Driver::new();
    let producer = driver.begin("a", None).unwrap();
    let (key, value) = driver.log.pop().unwrap();
    let mut record = Record::decode(key, value).unwrap().unwrap();
    record.transaction = record
        .transaction
        .map(|empty| empty.prepared(false, 2, None, 1_000_000));
    driver.log.push(record.encode().unwrap());
    driver.reload();
    assert_eq!(driver.state("a"), "PrepareAbort");
    driver.sleep(1);
    assert_eq!(driver.state("a"), "CompleteAbort");
    assert_eq!(driver.begin("a", None), Ok(after(producer, 2)));
}

#[test]
fn unused_transactional_ids_expire_but_not_open_transactions() {
    let hour = 3_600_000;
    let mut driver = Driver::with(&[("transactional.id.expiration.ms", "7200000")]);
    for id in ["idle", "busy", "told"] {
        let producer = driver.begin(id, None).unwrap();
        if id != "idle" {
            driver.add(id, producer, &[0], 0);
        }
        if id == "told" {
            driver.end(id, producer, COMMIT, 0).unwrap();
        }
    }
    driver.sleep(hour);
    assert_eq!(driver.state("idle"), "Empty");
    driver.begin("idle", None).unwrap();
    driver.sleep(hour + 1);
    assert_eq!(driver.state("idle"), "Empty", "it was used");
    driver.sleep(5 * hour);
    assert_eq!(
        driver.describe("idle").error_code,
        ErrorCode::TransactionalIdNotFound.code()
    );
    assert_eq!(driver.state("told"), "PrepareCommit");
    driver.reload();
    assert_eq!(
        driver.describe("idle").error_code,
        ErrorCode::TransactionalIdNotFound.code()
    );
}

#[test]
fn unknown_or_fenced_producers_cannot_add_partitions_to_a_transaction() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    for (id, who, expected) in [
        ("y", producer, ErrorCode::InvalidProducerIdMapping),
        ("x", Producer { id: 5, epoch: 0 }, ErrorCode::InvalidProducerIdMapping),
        ("x", after(producer, 1), ErrorCode::ProducerFenced),
        ("x", after(producer, -1), ErrorCode::ProducerFenced),
    ] {
        assert_eq!(driver.add(id, who, &[0], 2), expected);
        assert_eq!(driver.verify(id, who, &[0]), [expected]);
        let ended = driver.end(id, who, COMMIT, 0);
        assert_eq!(ended, Err(expected));
    }
    assert_eq!(driver.verify("x", producer, &[0]), [ErrorCode::TransactionAbortable]);
    driver.add("x", producer, &[1], 2);
    let written = driver.log.len();
    let answers = [ErrorCode::TransactionAbortable, ErrorCode::None];
    assert_eq!(driver.verify("x", producer, &[0, 1]), answers);
    assert_eq!(driver.add("x", producer, &[1], 2), ErrorCode::None);
    assert_eq!(driver.log.len(), written, "what is known is not written again");
}

#[test]
fn list_transactions_returns_filtered_results_in_parts() {
    let mut driver = Driver::new();
    let mut producers = Vec::new();
    for number in 0..6_000 {
        let id = format!("{number:04}");
        let producer = driver.begin(&id, None).unwrap();
        producers.push(producer.id);
        if number % 1_000 == 0 {
            driver.add(&id, producer, &[0], 0);
        }
    }
    driver.sleep(50);
    let mut list = |filter: Filter| {
        let filter = Arc::new(filter);
        let mut from = Some(CompactString::default());
        let mut ids = Vec::new();
        while let Some(next) = from.take() {
            let Reply::Listed(listed) = driver.run(Command::List(filter.clone(), next)) else {
                panic!("no list");
            };
            assert!(listed.transactions.len() <= 5_000);
            ids.extend(listed.transactions.into_iter().map(|listed| listed.id));
            from = listed.next;
        }
        ids
    };
    assert_eq!(list(Filter::default()).len(), 6_000);
    let ongoing = || Filter {
        states: ["Ongoing".into()].into(),
        ..Filter::default()
    };
    assert_eq!(list(ongoing()), ["0000", "1000", "2000", "3000", "4000", "5000"]);
    for (longer_than_ms, count) in [(49, 6), (50, 0)] {
        let filter = Filter {
            longer_than_ms: Some(longer_than_ms),
            ..ongoing()
        };
        assert_eq!(list(filter).len(), count);
    }
    let filter = Filter {
        producer_ids: [producers[7]].into(),
        ..Filter::default()
    };
    assert_eq!(list(filter), ["0007"]);
}

#[test]
fn old_marker_confirmations_do_not_complete_the_next_transaction() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    let mut markers = Vec::new();
    for _ in 0..2 {
        driver.sleep(10);
        driver.add("x", producer, &[0], SHARED_EPOCH);
        driver.end("x", producer, true, SHARED_EPOCH).unwrap();
        markers.extend(driver.due(false));
        driver.confirm_marker(&markers[0]);
    }
    assert_eq!(driver.state("x"), "PrepareCommit");
    driver.confirm_marker(&markers[1]);
    assert_eq!(driver.state("x"), "CompleteCommit");
}

#[test]
fn a_new_producer_gets_a_new_id_once_if_the_log_has_lost_records() {
    let mut driver = Driver::new();
    let first = driver.begin("x", None).unwrap();
    driver.world.has_lost_records = true;
    driver.reload();
    let second = driver.begin("x", None).unwrap();
    assert!(second.id != first.id && second.epoch == 0);
    assert_eq!(driver.begin("x", None), Ok(after(second, 1)));
}

#[test]
fn a_new_producer_skips_epochs_once_after_a_power_failure() {
    let mut driver = Driver::new();
    let first = driver.begin("x", None).unwrap();
    driver.world.power_failed_at = Some(driver.world.now);
    driver.world.now += 1;
    driver.reload();
    assert_eq!(driver.begin("x", None), Ok(after(first, 1_001)));
    let new = driver.begin("y", None).unwrap();
    driver.reload();
    assert_eq!(driver.begin("x", None), Ok(after(first, 1_002)));
    assert_eq!((new.epoch, driver.begin("y", None)), (0, Ok(after(new, 1))));
}

#[test]
fn a_fenced_producer_does_not_get_the_shared_epoch_of_its_successor() {
    let mut driver = Driver::new();
    let [fenced, successor] = [(); 2].map(|()| driver.begin("x", None).unwrap());
    driver.add("x", successor, &[0], SHARED_EPOCH);
    driver.end("x", successor, ABORT, SHARED_EPOCH).unwrap();
    driver.settle();
    assert_eq!(driver.end("x", fenced, ABORT, 2), Err(ErrorCode::ProducerFenced));
}

#[test]
fn a_transaction_completes_if_a_topic_was_added_without_partitions() {
    let mut driver = Driver::new();
    let producer = driver.begin("x", None).unwrap();
    driver.add("x", producer, &[], 0);
    driver.end("x", producer, COMMIT, 0).unwrap();
    driver.settle();
    assert_eq!(driver.state("x"), "CompleteCommit");
}
