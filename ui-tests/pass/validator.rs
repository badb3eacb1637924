// The rules of `validator` run with field paths, and without the fields' values.

use outbox::Message;
use serde::{Deserialize, Serialize};
use validator::{Validate, ValidationError};

#[derive(Clone, Serialize, Deserialize, Validate)]
struct Line {
    #[validate(range(min = 1, max = 9))]
    quantity: u32,
}

#[outbox::message(topic = "orders.placed", validator, key = Self::customer)]
#[derive(Validate)]
#[validate(schema(function = "is_open", skip_on_field_errors = false))]
struct Placed {
    #[validate(email)]
    to: String,
    #[validate(length(min = 2, message = "is too short"))]
    name: String,
    #[validate(nested)]
    lines: Vec<Line>,
}

impl Placed {
    fn customer(&self) -> &str {
        &self.name
    }
}

fn is_open(_: &Placed) -> Result<(), ValidationError> {
    Err(ValidationError::new("closed"))
}

#[outbox::event(prefix = "carts")]
enum Cart {
    Added(#[validate(nested)] Box<Line>),
    Shared {
        #[validate(email)]
        with: String,
    },
    Named(#[garde(length(min = 1))] String),
}

fn why<M: Message>(message: &M) -> String {
    M::validate(message).err().map(|invalid| invalid.to_string()).unwrap_or_default()
}

fn main() {
    let placed = Placed { to: "secret".into(), name: "x".into(), lines: vec![Line { quantity: 1 }, Line { quantity: 77 }] };
    assert_eq!(
        why(&placed),
        "breaks the rule `closed`; `lines[1].quantity`: breaks the rule `range(min = 1, max = 9)`; `name`: is too short; \
         `to`: breaks the rule `email`"
    );
    assert_eq!(Placed::key(&placed).as_deref(), Some("x"));
    assert_eq!(why(&CartAdded(Box::new(Line { quantity: 1 }))), "");
    assert!(why(&CartAdded(Box::new(Line { quantity: 0 }))).starts_with("`quantity`: "));
    assert_eq!(why(&CartShared { with: "secret".into() }), "`with`: breaks the rule `email`");
    assert!(why(&CartNamed(String::new())).contains("length"));
}
