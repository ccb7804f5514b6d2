//! Signal handling: the signals that stop the process, and SIGQUIT, which asks a JVM for a thread dump.
//!
//! Must not depend on any other module.

use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Waits for SIGTERM, SIGINT or SIGHUP. The result is the exit code that goes with it: 128 and the signal's number, as a
/// JVM does. As there, one that was ignored at the start stays so: `nohup` and scripts protect what they leave behind. An
/// error means that the system gives no runtime, or no signals.
pub fn wait() -> std::io::Result<u8> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let heard = |kind: SignalKind| match is_ignored(&status, kind) {
        true => Ok(None),
        false => signal(kind).map(Some),
    };
    runtime()?.block_on(async {
        let (mut terminate, mut interrupt, mut hangup) =
            (heard(SignalKind::terminate())?, heard(SignalKind::interrupt())?, heard(SignalKind::hangup())?);
        tokio::select! {
            () = comes(&mut terminate) => Ok(143),
            () = comes(&mut interrupt) => Ok(130),
            () = comes(&mut hangup) => Ok(129),
        }
    })
}

/// Survives SIGQUIT, by which a JVM prints its threads and goes on.
pub fn answer_quit() {
    let answer = || {
        runtime()?.block_on(async {
            let mut quit = signal(SignalKind::quit())?;
            while quit.recv().await.is_some() {
                tracing::info!(
                    "SIGQUIT ignored: there is no JVM thread dump. To inspect the server, use `oxkeeper top`, the \
                     four-letter word mntr or the admin server"
                );
            }
            Ok(())
        })
    };
    std::thread::spawn(move || -> std::io::Result<()> { answer() });
}

fn runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread().enable_io().build()
}

async fn comes(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => std::future::pending().await,
    }
}

/// Whether a process with this `/proc/self/status` ignores a signal: `SigIgn` has a bit for each, from 1 on.
fn is_ignored(status: &str, kind: SignalKind) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    mask >> (kind.as_raw_value() - 1) & 1 == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_that_were_ignored_at_the_start_are_known() {
        let ignored = |status| {
            [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::terminate()]
                .map(|kind| is_ignored(status, kind))
        };
        // Of `nohup`, and of a script's background.
        assert_eq!(ignored("Name:\tx\nSigBlk:\tffffffffffffffff\nSigIgn:\t0000000000001001\n"), [true, false, false]);
        assert_eq!(ignored("SigIgn:\t0000000000000006\nSigCgt:\t0000000000004001\n"), [false, true, false]);
        assert_eq!(ignored("SigIgn:\tffffffffffffffff"), [true; 3]);
        assert_eq!((ignored(""), ignored("SigIgn:\tnonsense")), ([false; 3], [false; 3]), "a system without /proc");
    }
}
