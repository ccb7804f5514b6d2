//! Signal handling: the signals that stop the process, and SIGQUIT, which asks a JVM for a thread dump.
//!
//! Must not depend on any other module.

use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Waits for SIGTERM, SIGINT or SIGHUP, and returns the exit code of a JVM: 128 plus the signal's number. As in a JVM,
/// a signal that was ignored at startup stays ignored, because `nohup` and shells protect background processes that
/// way. Fails if the runtime or a signal handler cannot be created.
pub fn wait() -> std::io::Result<u8> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let listen = |kind: SignalKind| match is_ignored(&status, kind) {
        true => Ok(None),
        false => signal(kind).map(Some),
    };
    runtime()?.block_on(async {
        let (mut terminate, mut interrupt, mut hangup) =
            (listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?, listen(SignalKind::hangup())?);
        tokio::select! {
            () = received(&mut terminate) => Ok(143),
            () = received(&mut interrupt) => Ok(130),
            () = received(&mut hangup) => Ok(129),
        }
    })
}

/// Logs SIGQUIT instead of exiting. Operators send it to a JVM for a thread dump, and expect the process to continue.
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

async fn received(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => std::future::pending().await,
    }
}

/// Whether a process with this `/proc/self/status` ignores a signal. Signal n is bit n - 1 of `SigIgn`.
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
        // The masks under `nohup`, and in a background job of a script.
        assert_eq!(ignored("Name:\tx\nSigBlk:\tffffffffffffffff\nSigIgn:\t0000000000001001\n"), [true, false, false]);
        assert_eq!(ignored("SigIgn:\t0000000000000006\nSigCgt:\t0000000000004001\n"), [false, true, false]);
        assert_eq!(ignored("SigIgn:\tffffffffffffffff"), [true; 3]);
        assert_eq!((ignored(""), ignored("SigIgn:\tnonsense")), ([false; 3], [false; 3]), "a system without /proc");
    }
}
