//! `oxkeeper txnlog verify`: checks every frame of a log, or of all logs in a directory.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::{logs_of, names_all_logs};
use crate::commands::tools::installation::{default_source, parse_path};
use crate::commands::tools::log_check::{self, Level};
use crate::commands::tools::output::{Failure, Output};

/// Arguments of `verify`.
#[derive(Debug, Args)]
pub struct Verify {
    /// Log files, a zoo.cfg, or directories: dataDir, dataLogDir or version-2.
    /// Default: the installed zoo.cfg, or ./data.
    #[arg(default_values_os_t = [default_source()], hide_default_value = true, value_parser = parse_path)]
    paths: Vec<PathBuf>,
    /// Print one JSON object for all files.
    #[arg(long)]
    json: bool,
}

/// Checks and reports; the result is the exit code.
pub fn run(args: &Verify, out: &mut Output) -> Result<u8, Failure> {
    let mut reports = Vec::new();
    for path in &args.paths {
        reports.extend(log_check::logs(&logs_of(path).map_err(Failure::at_risk)?, names_all_logs(path)));
    }
    let level = reports.iter().map(log_check::LogReport::level).max().unwrap_or(Level::Fine);
    if args.json {
        let logs: Vec<_> = reports.iter().map(log_check::LogReport::to_json).collect();
        writeln!(out, "{}", json!({"verdict": level.label(), "logs": logs}))?;
    } else {
        for report in &reports {
            writeln!(out, "{}", report.summary())?;
            for finding in &report.findings {
                writeln!(out, "  {}: {}", finding.level.label(), finding.text)?;
            }
        }
        writeln!(out, "{}", level.label())?;
    }
    Ok(level.exit_code())
}
