//! Generates shell completions and man pages from the command tree.

use std::path::Path;

use super::{Failure, tree};

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(super) enum Shell {
    Bash,
    Zsh,
    Fish,
}

pub(super) fn completions(shell: Shell) -> Vec<u8> {
    let shell = match shell {
        Shell::Bash => clap_complete::Shell::Bash,
        Shell::Zsh => clap_complete::Shell::Zsh,
        Shell::Fish => clap_complete::Shell::Fish,
    };
    // The generator panics on a write error, such as a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut tree(), "oxkeeper", &mut script);
    script
}

/// Writes `oxkeeper.1`, and `oxkeeper-COMMAND.1` for each command.
pub(super) fn man_pages(dir: &Path) -> Result<(), Failure> {
    std::fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(tree(), dir))
        .map_err(|error| Failure::new(format!("{}: cannot write the man pages: {error}", dir.display())))
}
