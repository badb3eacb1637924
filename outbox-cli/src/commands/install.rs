//! `outbox completions` and `outbox man-pages`.

use clap::CommandFactory as _;

use crate::{
    args::{Args, Completions, ManPages},
    failure::Failure,
    show::print,
};

pub(super) fn completions(args: &Completions) -> Result<(), Failure> {
    // The generator would panic on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Args::command(), "outbox", &mut script);
    print(&String::from_utf8_lossy(&script))
}

pub(super) fn man_pages(ManPages { folder }: &ManPages) -> Result<(), Failure> {
    std::fs::create_dir_all(folder)
        .and_then(|()| clap_mangen::generate_to(Args::command(), folder))
        .map_err(|error| Failure::Failed(format!("cannot write to {}: {error}", folder.display())))
}
