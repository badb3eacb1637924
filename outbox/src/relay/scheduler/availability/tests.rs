//! Tests of the waits and trials of an outage.

use super::*;

fn admitted(availability: &Arc<Availability>) -> Admitted {
    availability.admit(Instant::now(), false).expect("admitted")
}

/// Ends the current wait.
fn waited(availability: &Availability) {
    let mut outage = availability.state.lock();
    let wait = outage.wait.as_mut().expect("a wait");
    wait.began -= wait.length;
}

#[test]
fn only_one_trial_runs_at_a_time() {
    let availability = Arc::new(Availability::default());
    let first = admitted(&availability);
    assert_eq!(
        availability.missing(&first, Uuid::new_v4(), Duration::ZERO),
        FIRST_WAIT
    );
    assert!(availability.admit(Instant::now(), false).is_none() && availability.waits().is_some());
    waited(&availability);
    let trial = admitted(&availability);
    assert!(
        availability.admit(Instant::now(), false).is_none(),
        "a trial is running"
    );
    assert!(
        availability.answered(&trial, Uuid::nil(), true),
        "the trial ends the outage"
    );
    let others = [admitted(&availability), admitted(&availability)];
    assert!(
        !availability.answered(&others[0], Uuid::nil(), true),
        "the outage has already ended"
    );
}

#[test]
fn a_trial_that_ends_without_an_answer_makes_room_for_the_next() {
    let availability = Arc::new(Availability::default());
    availability.missing(&admitted(&availability), Uuid::new_v4(), Duration::ZERO);
    waited(&availability);
    drop(admitted(&availability));
    assert!(availability.admit(Instant::now(), false).is_some());
}

#[test]
fn each_wait_is_twice_as_long_up_to_a_limit() {
    let availability = Arc::new(Availability::default());
    let mut waits = Vec::new();
    for _ in 0..9 {
        let trial = admitted(&availability);
        waits.push(
            availability
                .missing(&trial, Uuid::new_v4(), Duration::ZERO)
                .as_millis(),
        );
        waited(&availability);
    }
    assert_eq!(
        waits,
        [250, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]
    );
}

#[test]
fn a_broker_may_ask_for_a_longer_wait() {
    let availability = Arc::new(Availability::default());
    let minute = Duration::from_mins(1);
    let first = admitted(&availability);
    assert_eq!(availability.missing(&first, Uuid::new_v4(), minute), minute);
    waited(&availability);
    let second = admitted(&availability);
    assert_eq!(
        availability.missing(&second, Uuid::new_v4(), Duration::MAX),
        minute * 60
    );
}

#[test]
fn attempts_that_began_before_the_wait_do_not_change_it() {
    let availability = Arc::new(Availability::default());
    let [first, second, third] = [(); 3].map(|()| admitted(&availability));
    availability.missing(&first, Uuid::new_v4(), Duration::ZERO);
    availability.missing(&second, Uuid::new_v4(), Duration::ZERO);
    assert!(!availability.answered(&third, Uuid::nil(), true));
    let wait = availability.state.lock().wait.expect("a wait");
    assert_eq!(wait.length, FIRST_WAIT, "the wait is not doubled");
}

#[test]
fn rounds_of_trials_grow_while_the_answers_are_ambiguous() {
    let availability = Arc::new(Availability::default());
    let mut rounds = Vec::new();
    for _ in 0..8 {
        let mut tried = 0;
        while let Some(trial) = availability.admit(Instant::now(), false) {
            let delay = availability.ambiguous(&trial, Uuid::new_v4(), true, false);
            assert!(delay.is_some(), "no message is blamed");
            tried += 1;
            // The wait must not end by itself on a slow machine.
            if let Some(wait) = &mut availability.state.lock().wait {
                wait.length = LONGEST_WAIT;
            }
        }
        rounds.push(tried);
        waited(&availability);
    }
    assert_eq!(rounds, [16, 16, 32, 64, 128, 256, 256, 256]);
    let trial = admitted(&availability);
    availability.missing(&trial, Uuid::new_v4(), Duration::ZERO);
    drop(trial);
    waited(&availability);
    assert_eq!(availability.trials(), Some(1), "the answer was clear");
}

#[tokio::test(start_paused = true)]
async fn a_drain_gets_the_largest_round_however_long_a_refusal_takes() {
    for millis in [1, 20, 40, 100, 150, 300, 2_000] {
        let availability = Arc::new(Availability::default());
        let mut tried = 0;
        while tried <= 512 {
            if let Some(trial) = availability.admit(Instant::now(), false) {
                tokio::time::advance(Duration::from_millis(millis)).await;
                availability.ambiguous(&trial, Uuid::new_v4(), true, false);
                tried += 1;
            } else if availability.is_outage_young() {
                tokio::time::advance(availability.waits().expect("a wait")).await;
            } else {
                break;
            }
        }
        assert!(
            (LARGEST_ROUND..=512).contains(&tried),
            "{tried} trials of {millis} ms"
        );
    }
}
