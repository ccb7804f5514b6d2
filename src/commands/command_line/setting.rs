//! `oxkeeper setting`: prints one value of a configuration file, so that the shell scripts read it as the server does.

use std::io::Write;
use std::path::PathBuf;

use crate::commands::tools::{Failure, Output};
use crate::config::{Properties, text};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// zoo.cfg, a dynamic configuration file, or myid
    file: PathBuf,
    /// The key whose value is printed; nothing is printed if it is not set. Without a key, the number in the file
    key: Option<String>,
}

pub(super) fn run(args: &Args, out: &mut Output) -> Result<u8, Failure> {
    let failed = |why: &dyn std::fmt::Display| Failure::with_code(2, format!("{}: {why}", args.file.display()));
    let bytes = text::read_bytes(&args.file).map_err(|error| failed(&error))?;
    if let Some(key) = &args.key {
        let properties = Properties::parse(&bytes).map_err(|error| failed(&error))?;
        writeln!(out, "{}", properties.get(key).map_or("", |property| &property.value))?;
    } else {
        let number = text::normalize(&bytes).split_whitespace().next().unwrap_or_default().parse::<i64>();
        writeln!(out, "{}", number.map_err(|error| failed(&error))?)?;
    }
    Ok(0)
}
