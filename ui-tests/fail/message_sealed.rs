// A `sealed` message can't be published to the default outbox.

#[outbox::message(topic = "patients.admitted", sealed)]
struct PatientAdmitted {
    name: String,
}

#[outbox::message(topic = "patients.left", sealed = true)]
struct PatientLeft {
    name: String,
}

async fn admit(admitted: PatientAdmitted, tx: &mut impl outbox::publish::Enlist) {
    let _ = admitted.publish(tx).await;
}

async fn admit_all(admitted: &[PatientAdmitted], tx: &mut impl outbox::publish::Enlist) {
    let _ = PatientAdmitted::publish_all(admitted, tx).await;
}

fn main() {}
