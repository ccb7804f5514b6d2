//! The command line of the program: one clap tree with all commands, from which the help, the suggestions, the shell
//! completions and the man pages are generated. No other module may depend on this one.
//!
//! `server` and `cli` keep the argument syntax of Apache ZooKeeper's programs, which clap cannot parse. The tree
//! describes them, and their arguments are passed on unchanged.

mod four_letter;
mod generate;
mod groups;
mod memory_guard;
pub(crate) mod process;
mod server;
mod setting;
mod setup;
#[cfg(test)]
mod tests;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Arg, Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueHint};
use serde_json::json;

use super::connect::ConnectArgs;
use super::tools::{self, Failure, Output};
use super::{bench, cli, dev, ensemble, top};
use crate::config::address_families::AddressFamilies;
use crate::config::{self, SystemProperties};
use crate::telemetry::admin::version;

const ENVIRONMENT: &str = "\
Environment:
  OXKEEPER_LOG               Log level (error, warn, info, debug, trace) or a filter (info,oxkeeper::store=debug)
  OXKEEPER_LOG_FORMAT        Log format: text (default) or json
  OXKEEPER_SERVER            The default of --server
  OXKEEPER_AUTH              The default of --auth
  SERVER_JVMFLAGS, JVMFLAGS  -Dkey=value flags set system properties; other JVM flags are ignored
  CLIENT_JVMFLAGS            The same for the commands that connect to a server, for TLS and SASL

On a member's host, the commands take the port and the credentials from the installed configuration.

For the options of a command, run it with --help. The manual is in docs/ of the source code; the
packages install it in /usr/share/doc/oxkeeper/docs.";

/// The shell's `--server` is that of zkCli.sh.
const SHELL_SERVER_HELP: &str =
    "Connect string, with an optional chroot [default: $OXKEEPER_SERVER, the installed server, or localhost:2181]";

/// A drop-in replacement for the Apache ZooKeeper server
///
/// Without a command, oxkeeper runs a server.
#[derive(Debug, Parser)]
#[command(name = "oxkeeper", bin_name = "oxkeeper", version, after_help = ENVIRONMENT)]
#[command(override_usage = "oxkeeper <COMMAND> [ARGUMENTS]\n       oxkeeper [zoo.cfg] [-Dkey=value ...]")]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a server in the foreground
    ///
    /// Without a configuration, it is a standalone server on 127.0.0.1:2181 that stores its data in ./data.
    /// It logs to standard output, and shuts down on SIGTERM, SIGINT or SIGHUP.
    ///
    /// Exit code 1: unexpected error, 2: invalid configuration, or a Java server uses the data directory, 3: the data
    /// directory is unusable or in use, 4: the admin server cannot start, 14: the election port cannot be opened,
    /// 134: panic, 128+n: stopped by signal n.
    #[command(override_usage = "oxkeeper server [zoo.cfg] [-Dkey=value ...]\n       \
                                oxkeeper server port dataDir [tickTime] [maxClientCnxns]")]
    Server(ServerArgs),
    /// Write the CAs, secrets and configuration of a secured ensemble, and install them
    ///
    /// With host names, it creates a directory that describes the ensemble, with a bundle of files for each host. It
    /// never replaces a CA or a secret, so you can run it again.
    ///
    /// Exit code 0: done, 1: refused or failed, 2: invalid arguments.
    Setup(setup::Args),
    #[command(flatten)]
    Ensemble(ensemble::Command),
    /// Run the ZooKeeper shell (compatible with zkCli.sh)
    Cli(ShellArgs),
    /// Send a four-letter word, such as srvr or mntr
    #[command(name = "4lw")]
    FourLetter(four_letter::Args),
    /// Show which clients and paths cause the load on each member
    Top(Box<top::Args>),
    #[command(flatten)]
    Tools(tools::Command),
    /// Run an ensemble on this machine for development and tests
    Dev(dev::Args),
    /// Run a temporary server on a free port, and print its address
    ///
    /// The address is the only line on standard output, and appears when clients can connect. The server stops on a
    /// signal or when its parent process exits, and its data is removed. Warnings go to standard error.
    ///
    /// Exit code 0: the parent has exited, 1: the server has failed, 2: it cannot start, 128+n: stopped by signal n.
    TestServer(dev::test_server::Args),
    /// Generate load and measure any ZooKeeper server
    Bench(bench::Args),
    /// Print a zoo.cfg that lists every key with its default
    SampleConfig,
    /// Print one value of a configuration file, as the server reads it
    Setting(setting::Args),
    /// Print the completion script for a shell
    Completions {
        /// The shell that loads the script
        shell: generate::Shell,
    },
    /// Write the man pages of all commands into a directory
    Man {
        /// The directory, which is created if it is missing
        dir: PathBuf,
    },
    /// Print the version
    Version {
        /// With "zookeeper", print the line of zkServer.sh version
        of: Option<String>,
        /// Further words have no effect
        #[arg(hide = true)]
        _rest: Vec<String>,
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
}

#[derive(Debug, Args)]
struct ServerArgs {
    /// The configuration file, or: port dataDir [tickTime] [maxClientCnxns]
    #[allow(rustdoc::broken_intra_doc_links, reason = "the brackets are part of the help")]
    #[arg(value_name = "zoo.cfg", value_hint = ValueHint::FilePath)]
    configuration: Vec<String>,
    /// Set a system property, as for a JVM. Other JVM flags are ignored
    #[arg(short = 'D', value_name = "key=value")]
    properties: Vec<String>,
}

#[derive(Debug, Args)]
#[command(mut_arg("server", |server| server.help(SHELL_SERVER_HELP)))]
struct ShellArgs {
    #[command(flatten)]
    connection: ConnectArgs,
    /// Print results as JSON, one object per line
    #[arg(long)]
    json: bool,
    /// Do not print the banner or connection state changes
    #[arg(short)]
    quiet: bool,
    /// Allow connecting to a server in read-only mode
    #[arg(short)]
    read_only: bool,
    /// Authenticate as the super user of the installed server, whose password only root can read
    #[arg(long = "super")]
    super_user: bool,
    /// With commands on standard input, stop at the first one that fails, and exit with its code
    #[arg(long)]
    stop_on_error: bool,
    /// The command to run, which `help` lists. Without one, commands are read from the terminal or standard input
    command: Vec<String>,
}

fn tree() -> clap::Command {
    groups::with_groups(with_format(CommandLine::command()))
}

/// Gives `--format text|json` to every command that has the flag `--json`.
fn with_format(command: clap::Command) -> clap::Command {
    let command = command.mut_subcommands(with_format);
    if !command.get_arguments().any(|arg| arg.get_id() == "json") {
        return command;
    }
    let format = Arg::new("format").long("format").value_name("FORMAT").value_parser(["text", "json"]);
    command
        .mut_args(|arg| if arg.get_id() == "json" { arg.default_value_if("format", "json", "true") } else { arg })
        .arg(format.conflicts_with("json").help("Output format; --format json is the same as --json"))
}

/// Whether the arguments, without the program's name, start a server.
fn starts_server(tree: &clap::Command, arguments: &[String]) -> bool {
    let (_, arguments) = SystemProperties::collect(arguments.iter().cloned(), "SERVER_JVMFLAGS", |_| None);
    match arguments.first().map(String::as_str) {
        None => true,
        Some("server") => !arguments.iter().any(|argument| argument == "-h" || argument == "--help"),
        Some(first) if tree.find_subcommand(first).is_some() || first.starts_with("--") => false,
        // Anything but a port or a file is a mistyped command.
        Some(first) => first.parse::<i64>().is_ok() || first.contains(['/', '.']) || Path::new(first).is_file(),
    }
}

/// Drops the command, and the name of Java's main class, which zkServer.sh appends for supervisors.
fn configuration_arguments(arguments: &[String]) -> &[String] {
    const MAIN_CLASSES: [&str; 2] =
        ["org.apache.zookeeper.server.quorum.QuorumPeerMain", "org.apache.zookeeper.server.ZooKeeperServerMain"];

    match &arguments[usize::from(arguments.first().is_some_and(|first| first == "server"))..] {
        [rest @ .., last] if !rest.is_empty() && MAIN_CLASSES.contains(&last.as_str()) => rest,
        all => all,
    }
}

/// `help` with an unknown topic prints the help of the last command that it names, or that of the program.
fn without_unknown_topic<'a>(tree: &clap::Command, arguments: &'a [String]) -> &'a [String] {
    let Some((_, topic)) = arguments.split_first().filter(|(first, _)| *first == "help") else { return arguments };
    let known = topic.iter().scan(tree, |command, name| command.find_subcommand(name).map(|inner| *command = inner));
    &arguments[..=known.count()]
}

/// Whether a long option of this command, or of one below it, takes a value.
fn takes_value(command: &clap::Command, long: &str) -> Option<bool> {
    let own =
        command.get_arguments().find(|arg| arg.get_long() == Some(long)).map(|arg| arg.get_action().takes_values());
    own.or_else(|| command.get_subcommands().find_map(|inner| takes_value(inner, long)))
}

/// Moves the names of commands ahead of the options, so that `session --server zk1 show` works too.
fn put_commands_first(command: &clap::Command, arguments: &mut [String]) {
    let mut at = 0;
    while let Some(option) = arguments.get(at).and_then(|argument| argument.strip_prefix("--")) {
        let Some(has_value) = (if option.contains('=') { Some(false) } else { takes_value(command, option) }) else {
            return;
        };
        at += 1 + usize::from(has_value);
    }

    if let Some(inner) = arguments.get(at).and_then(|name| command.find_subcommand(name)) {
        arguments[..=at].rotate_right(1);
        put_commands_first(inner, &mut arguments[1..]);
    }
}

/// Runs the command that `arguments` name; the first of them is the program's name.
fn run(arguments: &[String]) -> ExitCode {
    let environment = |name: &str| std::env::var(name).ok();
    let (tree, rest) = (tree(), arguments.get(1..).unwrap_or_default());
    if starts_server(&tree, rest) {
        let (system, rest) = SystemProperties::collect(rest.iter().cloned(), "SERVER_JVMFLAGS", environment);
        AddressFamilies::adopt_from(&system);
        return server::serve(configuration_arguments(&rest), &system);
    }

    AddressFamilies::adopt_from(&cli::four_letter::properties(environment));
    if rest[0] == "cli" {
        memory_guard::start("cli");
        return ExitCode::from(cli::run(rest[1..].iter().cloned(), environment));
    }
    if tree.find_subcommand(&rest[0]).is_none() && rest[0] != "help" && cli::has_command(&rest[0]) {
        let advice = format!("{0} is a command of the shell: run oxkeeper cli {0} with the same arguments", rest[0]);
        return tools::finish(|_| Err(Failure::with_code(2, advice)));
    }

    let mut arguments = arguments[..=without_unknown_topic(&tree, rest).len()].to_vec();
    put_commands_first(&tree, &mut arguments[1..]);
    let matches = tree.get_matches_from(arguments);
    let command = CommandLine::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()).command;
    if matches!(command, Command::Tools(_) | Command::Ensemble(_) | Command::Bench(_)) {
        memory_guard::start(matches.subcommand_name().unwrap_or_default());
    }

    match command {
        // Only `oxkeeper -- cli` and the like get here.
        Command::Server(_) | Command::Cli(_) => tools::finish(|_| Err(Failure::with_code(2, "put the command first"))),
        Command::Ensemble(command) => tools::finish(|out| ensemble::run(&command, out)),
        Command::Setup(args) => tools::finish(|out| setup::run(&args, out)),
        Command::FourLetter(args) => tools::finish(|out| four_letter::run(&args, out)),
        Command::Top(args) => ExitCode::from(top::execute(*args, environment)),
        Command::Tools(command) => {
            let ask = tools::Questions {
                reliance: ensemble::own_ensemble::reliance,
                sessions: ensemble::own_ensemble::sessions_of,
                past_clients: ensemble::past_clients,
            };
            tools::finish(|out| tools::execute(command, &ask, out))
        }
        Command::Dev(args) => dev::execute(&args),
        Command::TestServer(args) => dev::test_server::execute(&args),
        Command::Bench(args) => bench::run(&args),
        Command::SampleConfig => tools::finish(|out| print(config::sample().as_bytes(), out)),
        Command::Setting(args) => tools::finish(|out| setting::run(&args, out)),
        Command::Completions { shell } => tools::finish(|out| print(&generate::completions(shell), out)),
        Command::Man { dir } => tools::finish(|_| generate::man_pages(&dir).map(|()| 0)),
        Command::Version { of, json, .. } => {
            tools::finish(|out| print(version_text(of.as_deref(), json).as_bytes(), out))
        }
    }
}

fn version_text(of: Option<&str>, json: bool) -> String {
    match of {
        _ if json => format!("{}\n", json!({"oxkeeper": version::OXKEEPER, "zookeeper": version::full()})),
        Some("zookeeper") => version::banner(),
        _ => format!("oxkeeper {}\n", version::OXKEEPER),
    }
}

fn print(text: &[u8], out: &mut Output) -> Result<u8, Failure> {
    out.write_all(text)?;
    Ok(0)
}
