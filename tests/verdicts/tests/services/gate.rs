//! The verdicts that let a pipeline rely on the check: ordinary deploys are safe, and code without results is not.

use outbox::{Router, schema::Service};
use outbox_contracts::{
    check::Verdict::{Breaks, Safe, Unknown},
    service::Service as File,
};

use crate::{assert_says, check, file, shop::Broker};

/// A service that publishes and handles the message `M`, whose definition is given.
macro_rules! shop {
    ($name:literal, $($message:tt)*) => {{
        $($message)*
        #[outbox::handler(subscriber = $name)]
        async fn handle(_: M) {}
        static ROUTER: Router = outbox::router![handle];
        file(&Service::new($name).router(&ROUTER).publishes::<M>())
    }};
}

fn reader(mut file: File) -> File {
    file.publishes.clear();
    file
}

fn publisher(mut file: File) -> File {
    file.reads.clear();
    file
}

#[test]
fn a_new_optional_field_beside_the_rule_of_another_is_safe() {
    macro_rules! with {
        ($name:literal, $($more:tt)*) => {
            shop! {
                $name,
                #[outbox::message(topic = "t")]
                #[derive(garde::Validate)]
                #[garde(allow_unvalidated)]
                struct M { #[garde(contains("@"))] email: String, $($more)* }
            }
        };
    }
    let (orders, mailer) = (with!("orders",), reader(with!("mailer",)));
    let report = check(&with!("orders", note: Option<String>), &[&orders, &mailer]);
    assert_says(&report, Safe, &["only tried on samples"]);
    assert_eq!(report.lines().len(), 4, "{:#?}", report.lines());
    let report = check(
        &reader(with!("mailer", note: Option<String>)),
        &[&orders, &mailer],
    );
    assert_says(&report, Safe, &[]);
    let ruled = with!("orders", #[garde(contains("!"))] #[serde(default)] note: String);
    assert_says(&check(&ruled, &[&orders, &mailer]), Breaks, &["`note`"]);
}

#[test]
fn a_topic_is_retired_by_its_publisher_first_and_started_by_its_readers_first() {
    let orders = publisher(shop!(
        "orders",
        #[outbox::message(topic = "t")]
        struct M {}
    ));
    let renamed = publisher(shop!(
        "orders",
        #[outbox::message(topic = "u")]
        struct M {}
    ));
    let mailer = reader(shop!(
        "mailer",
        #[outbox::message(topic = "t")]
        struct M {}
    ));
    let [no_orders, no_mailer] = ["orders", "mailer"].map(|name| file(&Service::new(name)));
    assert_says(
        &check(&no_orders, &[&orders, &mailer]),
        Safe,
        &["Remove the reader"],
    );
    assert_says(
        &check(&renamed, &[&orders, &mailer]),
        Unknown,
        &["also starts a topic"],
    );
    assert_says(
        &check(&mailer, &[&no_orders, &no_mailer]),
        Safe,
        &["Deploy its publisher next"],
    );
    assert_says(&check(&orders, &[&no_orders, &mailer]), Safe, &[]);
}

#[test]
fn a_conversion_without_results_is_unknown() {
    let orders = shop! {
        "orders",
        #[outbox::message(topic = "t")]
        struct First { code: String }
        #[outbox::message(topic = "t", version = 2, from = First)]
        struct M { code: String }
        impl TryFrom<First> for M {
            type Error = &'static str;
            fn try_from(First { code }: First) -> Result<Self, Self::Error> {
                code.starts_with("cus_").then_some(Self { code }).ok_or("is no customer")
            }
        }
    };
    assert_says(
        &check(&orders, &[&orders]),
        Unknown,
        &["lack the results", "the conversion"],
    );
}

#[test]
fn a_receiver_is_compared_with_the_version_that_its_forward_sends() {
    #[outbox::message(topic = "t")]
    struct First {
        euros: u8,
    }
    #[outbox::message(topic = "t", version = 2, from = First)]
    struct Second {
        cents: u32,
    }
    impl From<First> for Second {
        fn from(First { euros }: First) -> Self {
            let cents = u32::from(euros) * 100;
            Self { cents }
        }
    }
    fn as_first(new: &Second) -> serde_json::Result<Vec<u8>> {
        serde_json::to_vec(&serde_json::json!({ "euros": new.cents / 100 }))
    }
    #[outbox::handler]
    async fn handle(_: First) {}
    static RECEIVES: Router<Broker> = outbox::router![handle; receives First from Broker];
    static BEFORE: Router<Broker> = outbox::router![First => Broker(subscriber = "partner")];
    static AFTER: Router<Broker> = outbox::router![Second => Broker(subscriber = "partner")];
    static ENCODES: Router<Broker> =
        outbox::router![Second => Broker(subscriber = "partner", encode = as_first, sends = 1)];
    let partner = file(&Service::new("partner").router(&RECEIVES));
    let before = file(&Service::new("orders").router(&BEFORE).publishes::<First>());
    let after = file(&Service::new("orders").router(&AFTER).publishes::<Second>());
    assert_says(
        &check(&after, &[&before, &partner]),
        Breaks,
        &["pin its forward with `sends`"],
    );
    assert_says(
        &check(&after, &[&before]),
        Unknown,
        &["`outbox describe`", "pin the forward"],
    );
    let encodes = file(
        &Service::new("orders")
            .router(&ENCODES)
            .publishes::<Second>(),
    );
    assert_eq!(encodes.reads[0].forwards[0].sends, Some(1));

    let mut pinned = after.clone();
    pinned.reads[0].forwards[0].sends = Some(1);
    for deployed in [&before, &pinned] {
        assert_says(&check(&pinned, &[deployed, &partner]), Safe, &[]);
        assert_says(&check(&pinned, &[deployed]), Safe, &[]);
    }
    assert_says(&check(&partner, &[&pinned, &partner]), Safe, &[]);
    assert_says(
        &check(&after, &[&pinned, &partner]),
        Breaks,
        &["partner reads only v1"],
    );

    // A receiver that no forward is named after is behind the others.
    let mut both = pinned.clone();
    let mut unnamed = after.reads[0].forwards[0].clone();
    unnamed.subscriber = Some("events".to_owned());
    both.reads[0].forwards.push(unnamed);
    assert_says(&check(&both, &[&both, &partner]), Safe, &[]);
    let billing = File {
        name: "billing".to_owned(),
        ..partner.clone()
    };
    assert_says(
        &check(&both, &[&both, &partner, &billing]),
        Breaks,
        &["billing reads only v1"],
    );
}
