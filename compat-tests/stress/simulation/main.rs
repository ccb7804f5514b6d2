//! Runs the simulator for long: `scripts/simulate`. See `oxkeeper::simulation`.

use clap::Parser;
use oxkeeper::mutant::Mutant;
use oxkeeper::simulation::{FAULTS, Failure, FaultMode, Options, Report, SITUATIONS, run_in, sequences};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// In a run of this many seeds, every fault and every situation must occur.
const SEEDS_WITH_EVERYTHING: u64 = 1000;

/// The bugs that [`QUICK_SEEDS`] seeds must find.
const QUICK_MUTANTS: &[Mutant] = &[
    Mutant::AckBeforeSync,
    Mutant::NewLeaderAckBeforeLog,
    Mutant::ForwardingLate,
    Mutant::LogsBeforeCopyStay,
    Mutant::LogNameNotSynced,
    Mutant::UncommittedTreeKept,
    Mutant::SnapshotNamedLate,
    Mutant::EphemeralsSurvive,
    Mutant::ExpiredBeforeClose,
    Mutant::DamagedMemberVotes,
    Mutant::HeldPastExpiry,
    Mutant::UncommittedResultsDelivered,
];
const QUICK_SEEDS: u64 = 100;

/// Whether the name of a counter or the description of a mutant assigns it to the mild mode.
fn is_mild(text: &str) -> bool {
    text.starts_with("mild: ")
}

/// Simulates whole ensembles, one for each seed.
#[derive(Parser)]
#[command(name = "simulate")]
struct Arguments {
    /// strict: within the fault budget; disaster: without one; mild: only short delays, which must harm no client. By
    /// default each pair of seeds has the first two.
    #[arg(long, value_parser = ["strict", "disaster", "mild"])]
    mode: Option<String>,
    /// How many seeds.
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Runs one seed, and tells everything.
    #[arg(long)]
    seed: Option<u64>,
    /// With --seed: prints packets and requests only between these times. By default a mild seed prints none.
    #[arg(long, requires = "seed", num_args = 2, value_names = ["FROM_MS", "TO_MS"])]
    details: Option<Vec<i64>>,
    /// Puts each of the historical bugs back and looks how many seeds it takes to find it; fails if one is not found.
    #[arg(long)]
    mutants: bool,
    /// With --mutants: only the bugs that are easy to find, each within 100 seeds.
    #[arg(long, requires = "mutants")]
    quick: bool,
    /// Puts one bug back.
    #[arg(long)]
    mutant: Option<String>,
    /// How long a bug may go unfound, seconds.
    #[arg(long, default_value_t = 600)]
    patience: u64,
    /// Evaluates each trace by the invariants of the protocol's model as well.
    #[arg(long)]
    model: bool,
    /// Only what comes of a broken promise counts, not the promise (D2 to D4).
    #[arg(long)]
    consequences: bool,
    /// Threads, each with a seed at a time.
    #[arg(long, default_value_t = 1)]
    threads: u64,
    /// Goes on after a violation.
    #[arg(long)]
    keep_going: bool,
    /// In place of seeds: checks every sequence of operator steps with up to this many accidents and commands.
    #[arg(long, value_name = "BOUND")]
    sequences: Option<usize>,
    /// With --sequences: prints the random sequence of this seed instead.
    #[arg(long, requires = "sequences", value_name = "SEED")]
    draw: Option<u64>,
    /// Prints what the members serve after each step of this sequence.
    #[arg(long, value_name = "STEPS")]
    sequence: Option<String>,
}

impl Arguments {
    fn mode_of(&self, seed: u64, mutant: Option<Mutant>) -> FaultMode {
        match self.mode.as_deref() {
            Some("strict") => FaultMode::Strict,
            Some("mild") => FaultMode::Mild,
            Some(_) => FaultMode::Disaster,
            None if mutant.is_some_and(|mutant| is_mild(mutant.text())) => FaultMode::Mild,
            None => FaultMode::of(seed),
        }
    }

    /// Whether a long run must count the fault or situation with this name, which may begin with a mode.
    fn expects(&self, name: &str) -> bool {
        let runs_mild = self.mode.as_deref() == Some("mild");
        if runs_mild || is_mild(name) {
            return runs_mild && is_mild(name);
        }
        name.split_once(": ").zip(self.mode.as_ref()).is_none_or(|((own, _), mode)| own == mode || own.contains(' '))
    }
}

fn main() {
    let arguments = Arguments::parse();
    let mutant = arguments.mutant.as_ref().map(|name| {
        let found = Mutant::ALL.iter().find(|mutant| format!("{mutant:?}") == *name);
        *found.unwrap_or_else(|| {
            Mutant::ALL.iter().for_each(|mutant| eprintln!("{mutant:?}: {}", mutant.text()));
            std::process::exit(2);
        })
    });
    let drawn = arguments.sequences.zip(arguments.draw).map(|(bound, seed)| sequences::draw(bound, seed));
    if let Some(sequence) = arguments.sequence.as_ref().or(drawn.as_ref()) {
        return print_sequence(sequence);
    }
    if let Some(bound) = arguments.sequences {
        std::process::exit(i32::from(!check_sequences(bound, mutant)));
    }

    let options = Options {
        mutant,
        traced: arguments.model,
        consequences_only: arguments.consequences,
        verbose: arguments.seed.is_some(),
        details_between: arguments.details.as_ref().map(|times| (times[0], times[1])),
    };
    if let Some(seed) = arguments.seed {
        // The servers' own log lines appear between the simulator's.
        tracing_subscriber::fmt()
            .without_time()
            .with_target(false)
            .with_ansi(false)
            .with_writer(std::io::stderr)
            .init();
        match run_in(arguments.mode_of(seed, mutant), seed, options) {
            Ok(report) => println!("seed {seed} holds: {report:?}"),
            Err(failure) => {
                tell(&failure, arguments.mode_of(seed, mutant), mutant, 0);
                std::process::exit(1);
            }
        }
        return;
    }
    // What a machine says when it panics is part of the failure.
    std::panic::set_hook(Box::new(|_| {}));
    let good = if arguments.mutants { mutants(&arguments, options) } else { seeds(&arguments, options) };
    std::process::exit(i32::from(!good));
}

fn print_sequence(sequence: &str) {
    match sequences::follow(sequence) {
        Ok(lines) => println!("{}", lines.join("\n")),
        Err(why) => {
            eprintln!("{why}");
            std::process::exit(2);
        }
    }
}

/// Also checks that the search finds the bugs of the recovery rules, and that the manual lists each accepted loss.
fn check_sequences(bound: usize, mutant: Option<Mutant>) -> bool {
    let outcome = sequences::search(bound, mutant);
    outcome.violations.iter().for_each(|(rule, steps)| println!("scripts/simulate --sequence '{steps}': {rule}"));
    println!("{} states with up to {bound} accidents and commands", outcome.states);
    let mut results = vec![outcome.violations.is_empty()];

    let manual = std::fs::read_to_string("docs/self-healing.md").unwrap_or_default();
    for (row, steps) in &outcome.losses {
        let is_listed = manual.contains(&format!("| {row}"));
        println!("{steps:>10} steps lose writes: {row} ...{}", if is_listed { "" } else { " NOT IN THE MANUAL" });
        results.push(is_listed);
    }

    for bug in [Mutant::RivalWritesIgnored, Mutant::GenerationIgnored, Mutant::ForgottenChoiceWins] {
        let found = sequences::search(bound, Some(bug)).violations.into_values().next();
        println!("{bug:?}: {}", found.as_deref().unwrap_or("SURVIVES"));
        results.push(found.is_some());
    }

    let failed = results.iter().filter(|has_passed| !**has_passed).count();
    println!("{} passed, {failed} failed, 0 skipped", results.len() - failed);
    failed == 0
}

fn tell(failure: &Failure, mode: FaultMode, mutant: Option<Mutant>, lines: usize) {
    failure.story.iter().rev().take(lines).rev().for_each(|line| println!("{line}"));
    let with = mutant.map(|mutant| format!(" --mutant {mutant:?}")).unwrap_or_default();
    let mode = format!("{mode:?}").to_lowercase();
    println!("scripts/simulate --mode {mode} --seed {}{with}: {}", failure.seed, failure.what);
}

#[derive(Default)]
struct Sums {
    report: Report,
    /// For each fault and then each situation, the seeds in which it occurred.
    seeds_with: Vec<u64>,
    failures: u64,
}

/// Seeds side by side, until all are done or one fails.
fn search(
    arguments: &Arguments,
    options: Options,
    end: Option<Instant>,
    mut each: impl FnMut(u64, Result<Report, Failure>) -> bool + Send,
) {
    let next = AtomicU64::new(arguments.from);
    let last = arguments.from.saturating_add(if end.is_some() { u64::MAX / 2 } else { arguments.seeds });
    let stop = AtomicBool::new(false);
    let each = Mutex::new(&mut each);
    std::thread::scope(|scope| {
        for _ in 0..arguments.threads {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) && end.is_none_or(|end| Instant::now() < end) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= last {
                        break;
                    }
                    let result = run_in(arguments.mode_of(seed, options.mutant), seed, options);
                    let mut each = each.lock().unwrap_or_else(PoisonError::into_inner);
                    if !(*each)(seed, result) {
                        stop.store(true, Ordering::Relaxed);
                    }
                }
            });
        }
    });
}

fn seeds(arguments: &Arguments, options: Options) -> bool {
    let started = Instant::now();
    let mut sums = Sums::default();
    sums.report.faults = vec![0; FAULTS.len()];
    sums.report.situations = vec![0; SITUATIONS.len()];
    sums.seeds_with = vec![0; FAULTS.len() + SITUATIONS.len()];
    let (mut done, mut told) = (0u64, Instant::now());
    search(arguments, options, None, |_, result| {
        done += 1;
        match result {
            Ok(report) => {
                sums.report.faults.iter_mut().zip(&report.faults).for_each(|(sum, count)| *sum += count);
                sums.report.situations.iter_mut().zip(&report.situations).for_each(|(sum, count)| *sum += count);
                let counts = report.faults.iter().chain(&report.situations);
                sums.seeds_with.iter_mut().zip(counts).for_each(|(seeds, count)| *seeds += u64::from(*count > 0));
                sums.report.fingerprint ^= report.fingerprint;
                sums.report.events += report.events;
                sums.report.committed += report.committed;
                sums.report.answers += report.answers;
                sums.report.terms += report.terms;
                sums.report.snapshots += report.snapshots;
                sums.report.copies += report.copies;
                sums.report.truncations += report.truncations;
                sums.report.from_files += report.from_files;
                sums.report.portions += report.portions;
                sums.report.overtaken += report.overtaken;
                sums.report.stuck += report.stuck;
                sums.report.comparisons += report.comparisons;
                sums.report.expiries += report.expiries;
                sums.report.reconfigurations += report.reconfigurations;
                sums.report.handovers += report.handovers;
                sums.report.watched += report.watched;
                sums.report.unheard += report.unheard;
                sums.report.model_steps += report.model_steps;
            }
            Err(failure) => {
                sums.failures += 1;
                tell(
                    &failure,
                    arguments.mode_of(failure.seed, options.mutant),
                    options.mutant,
                    if arguments.keep_going { 0 } else { 60 },
                );
                if !arguments.keep_going {
                    return false;
                }
            }
        }
        if told.elapsed() > Duration::from_secs(60) {
            told = Instant::now();
            eprintln!("{done} seeds in {} s, {} violations", started.elapsed().as_secs(), sums.failures);
        }
        true
    });
    let Report { events, committed, answers, terms, snapshots, copies, truncations, from_files, stuck, .. } =
        sums.report;
    let took = started.elapsed().as_secs_f64();
    let counted = FAULTS.iter().zip(&sums.report.faults).chain(SITUATIONS.iter().zip(&sums.report.situations));
    println!("{:>12} {:>8}", "times", "seeds");
    let rows =
        counted.clone().zip(&sums.seeds_with).filter(|((name, count), _)| **count > 0 || arguments.expects(name));
    rows.for_each(|((name, count), seeds)| println!("{count:>12} {seeds:>8}  {name}"));
    println!("{:>12}           faults in all", sums.report.faults.iter().sum::<u64>());
    let is_absent = |(name, count): &(&&str, &u64)| **count == 0 && arguments.expects(name);
    let absent: Vec<&str> = counted.filter(is_absent).map(|(name, _)| *name).collect();
    // What never happened was not tested.
    let blind = done >= SEEDS_WITH_EVERYTHING && !absent.is_empty();
    if blind {
        println!("in {done} seeds these never occurred: {}", absent.join("; "));
    }
    println!(
        "{done} seeds in {took:.0} s ({:.0} an hour), {events} events, {terms} epochs, {committed} transactions, {answers} \
         replies, {snapshots} snapshots, {copies} SNAP syncs, {truncations} TRUNC syncs ({stuck} impossible), {from_files} DIFFs from \
         files ({} in the middle of a sync), {} parts of DIFFs, {} sessions expired, {} reconfigurations, {} hand-overs, {} watch events, {} \
         ensembles waited for members that had not heard of a reconfiguration, {} comparisons",
        done as f64 / took * 3600.0,
        sums.report.overtaken,
        sums.report.portions,
        sums.report.expiries,
        sums.report.reconfigurations,
        sums.report.handovers,
        sums.report.watched,
        sums.report.unheard,
        sums.report.comparisons,
    );
    println!("fingerprint of all traces: {:016x}", sums.report.fingerprint);
    if options.traced {
        println!(
            "{} traces conform to the model while within the fault budget, {} steps",
            done - sums.failures,
            sums.report.model_steps
        );
    }
    println!("{} passed, {} failed, 0 skipped", done - sums.failures, sums.failures + u64::from(blind));
    sums.failures == 0 && !blind
}

fn mutants(arguments: &Arguments, options: Options) -> bool {
    let mut survivors = 0;
    let mutants = if arguments.quick { QUICK_MUTANTS } else { Mutant::ALL };
    let fits = |mutant: &Mutant| arguments.mode.as_ref().is_none_or(|mode| (mode == "mild") == is_mild(mutant.text()));
    let mutants = Vec::from_iter(mutants.iter().copied().filter(fits));
    for mutant in &mutants {
        let started = Instant::now();
        let end = Some(started + Duration::from_secs(arguments.patience));
        let (mut found, mut seeds) = (None, 0u64);
        search(arguments, Options { mutant: Some(*mutant), ..options }, end, |_, result| {
            seeds += 1;
            // A seed that also fails without the mutant has not found it.
            let is_caused = |failure: &Failure| {
                let mode = arguments.mode_of(failure.seed, Some(*mutant));
                run_in(mode, failure.seed, Options { mutant: None, ..options }).is_ok()
            };
            // Others may end well beside it, and later.
            found = found.take().or_else(|| result.err().filter(is_caused));
            found.is_none() && !(arguments.quick && seeds >= QUICK_SEEDS)
        });
        let took = started.elapsed().as_secs_f64();
        match found {
            Some(failure) => println!("found     {seeds:>6} seeds {took:>6.1} s  {mutant:?}: {}", failure.what),
            None => {
                survivors += 1;
                println!("SURVIVES  {seeds:>6} seeds {took:>6.1} s  {mutant:?}: {}", mutant.text());
            }
        }
    }
    println!("{} passed, {survivors} failed, 0 skipped", mutants.len() - survivors);
    survivors == 0
}
