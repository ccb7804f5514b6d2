//! `oxkeeper setup`: joins the subcommands that write files with the one that acts on the running ensemble.

use crate::commands::ensemble::{apply, own_ensemble};
use crate::commands::tools::{Failure, Output, setup};

#[derive(Debug, clap::Args)]
#[command(about = None, long_about = None, args_conflicts_with_subcommands = true)]
pub(super) struct Args {
    #[command(flatten)]
    create: setup::Create,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    #[command(flatten)]
    Files(setup::Command),
    /// On a running member, protect the root, create the applications' subtrees, and reload all members
    ///
    /// It waits for a quorum, and takes no permission from an application. Once all members enforce confinement, it
    /// lets applications create and test the znodes above their subtrees.
    ///
    /// Exit code 0: done, 1: failed, or a member has not reloaded, 2: invalid arguments or no response.
    Apply(apply::Args),
}

pub(super) fn run(args: &Args, out: &mut Output) -> Result<u8, Failure> {
    match &args.command {
        None => setup::create(&args.create, out),
        Some(Command::Files(command)) => setup::run(command, &own_ensemble::OwnEnsemble, out),
        Some(Command::Apply(args)) => apply::run(args, out),
    }
}
