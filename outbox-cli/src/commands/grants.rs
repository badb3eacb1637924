//! `outbox grants`.

use outbox::operator::Role;
use outbox_text::needs_escape;

use crate::{args::Grants, database::Database, failure::Failure, show::print};

pub(super) fn grants(database: &Database, args: &Grants) -> Result<(), Failure> {
    // Escaping such a character for the terminal would name another role.
    if args.to.contains(needs_escape) {
        return Err(Failure::Usage(
            "--to contains a control character; pass the name of one database role".to_owned(),
        ));
    }
    let outbox = &database.outbox;
    let roles = Vec::from_iter(args.kinds.iter().map(Role::from));
    print(&if args.inbox {
        outbox.grant_script_with_inbox(&database.handle, &roles, &args.to)?
    } else {
        outbox.grant_script(&database.handle, &roles, &args.to)?
    })
}
