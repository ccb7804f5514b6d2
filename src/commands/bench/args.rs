//! The command line of `oxkeeper bench`.

use clap::{Parser, ValueEnum};
use std::time::Duration;

/// The type of load to generate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Workload {
    /// getData of random keys
    Get,
    /// exists of random keys
    Exists,
    /// setData of random keys
    Set,
    /// getData and setData; --write-percent sets the share of writes
    Mixed,
    /// create, under a separate parent znode for each session
    Create,
    /// delete of --ops znodes created beforehand (default 100,000)
    Delete,
    /// alternating create and delete
    CreateDelete,
    /// alternating create and delete of ephemeral znodes
    Ephemeral,
    /// multi with --multi-size setData operations
    Multi,
    /// getChildren of a znode with --children children
    Children,
    /// one writer, --sessions watchers that re-register their one-shot watches
    Watch,
    /// one writer, --sessions watchers with a persistent recursive watch
    WatchRecursive,
    /// open and close sessions, --sessions at a time
    Connect,
    /// hold --sessions idle sessions for --duration, to measure memory use
    Idle,
    /// create --nodes znodes and keep them, to measure memory use and restart time
    Fill,
    /// reads at --rate while writes at --write-rate make the server take snapshots; needs --data-dir
    Snapshot,
    /// run against a built-in no-op server, to measure the limits of the load generator
    Calibrate,
    /// like calibrate, with the minimum replication and fsync work of a three-member ensemble; writes to --data-dir
    CalibrateWrites,
}

impl Workload {
    /// The workload's name on the command line.
    pub fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

/// Generate load on any ZooKeeper server. Reports throughput, latency and, for a local server, CPU time and memory.
#[derive(Debug, Clone, Parser)]
#[command(name = "oxkeeper bench", bin_name = "oxkeeper bench")]
pub struct Args {
    /// Workloads to run, in order
    #[arg(value_enum, default_values = ["get", "set", "mixed", "create-delete"])]
    pub workloads: Vec<Workload>,
    /// Servers as host:port,host:port; sessions are distributed across them
    #[arg(short, long, default_value = "127.0.0.1:2181")]
    pub server: String,
    /// Number of sessions
    #[arg(short = 'c', long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..))]
    pub sessions: u32,
    /// Outstanding requests per session; for the watch workloads, the number of keys written concurrently
    #[arg(short, long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub depth: u32,
    /// Data size per znode, in bytes
    #[arg(long, default_value_t = 100)]
    pub size: usize,
    /// Number of znodes (keys) to read and write
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    pub keys: u64,
    /// Measurement time, in seconds
    #[arg(short = 't', long, default_value = "10", value_parser = seconds)]
    pub duration: Duration,
    /// Warm-up time before the measurement, in seconds
    #[arg(long, default_value = "2", value_parser = seconds)]
    pub warmup: Duration,
    /// Send exactly this many requests, without warm-up, instead of running for --duration
    #[arg(short = 'n', long)]
    pub ops: Option<u64>,
    /// Total requests per second (default: as fast as possible). Time queued behind --depth counts as latency
    #[arg(long, value_parser = positive)]
    pub rate: Option<f64>,
    /// Percentage of writes in the mixed workload
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(0..=100))]
    pub write_percent: u64,
    /// Operations per multi, in the multi and fill workloads
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub multi_size: u64,
    /// Number of children in the children workload
    #[arg(long, default_value_t = 1000)]
    pub children: u64,
    /// Number of znodes that the fill workload creates
    #[arg(long, default_value_t = 1_000_000)]
    pub nodes: u64,
    /// Background writes per second in the snapshot workload
    #[arg(long, default_value = "2000", value_parser = positive)]
    pub write_rate: f64,
    /// For snapshot: the dataDir of the local server, watched for new snapshots. For calibrate-writes: where to write
    #[arg(long)]
    pub data_dir: Option<std::path::PathBuf>,
    /// Number of load generator threads
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    pub threads: u32,
    /// Requested session timeout, in seconds
    #[arg(long, default_value = "30", value_parser = seconds)]
    pub timeout: Duration,
    /// Parent znode for all benchmark data
    #[arg(long, default_value = "/oxkeeper-bench", value_parser = root)]
    pub root: String,
    /// Seed for random keys and data
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Comma-separated process ids of local servers whose CPU time and memory to report
    #[arg(short, long, value_delimiter = ',')]
    pub pid: Vec<u32>,
    /// Print one JSON object per workload instead of a table
    #[arg(long)]
    pub json: bool,
    /// Do not show a progress bar
    #[arg(short, long)]
    pub quiet: bool,
    /// Keep the znodes after the run (fill always keeps them)
    #[arg(long)]
    pub keep: bool,
}

fn seconds(text: &str) -> Result<Duration, String> {
    let number: f64 = text.parse().map_err(|_| "expected a number of seconds".to_owned())?;
    Duration::try_from_secs_f64(number).map_err(|error| error.to_string())
}

fn positive(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if number > 0.0 && number.is_finite() => Ok(number),
        _ => Err("expected a number greater than 0".to_owned()),
    }
}

fn root(text: &str) -> Result<String, String> {
    if text.len() > 1 && crate::wire::proto::path::is_valid(text) {
        return Ok(text.to_owned());
    }
    Err("expected a valid znode path other than /".to_owned())
}
