//! The `oxkeeper` program: arguments, logging, signals, exit codes.

use oxkeeper::config::{Config, SystemProperties};
use oxkeeper::log_output;
use oxkeeper::server::{Server, ServerError};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    ignore_system_openssl_config();
    match texts(std::env::args_os()) {
        Ok(arguments) => oxkeeper::run_command_line(&arguments, serve),
        Err(why) => {
            log_output::print_error(&why);
            ExitCode::from(2)
        }
    }
}

/// The system's `openssl.cnf` can disable algorithms, and so reject certificates that the Java server accepts.
/// `OPENSSL_CONF` still applies. This must precede any other use of OpenSSL; the `openssl` crate has no wrapper for it.
#[expect(unsafe_code)]
fn ignore_system_openssl_config() {
    const OPENSSL_INIT_NO_LOAD_CONFIG: u64 = 0x80;
    // As in the `openssl` crate: other threads may still use the library while the process exits.
    const OPENSSL_INIT_NO_ATEXIT: u64 = 0x8_0000;
    unsafe extern "C" {
        fn OPENSSL_init_crypto(options: u64, settings: *const std::ffi::c_void) -> std::ffi::c_int;
    }
    if std::env::var_os("OPENSSL_CONF").is_none() {
        // SAFETY: the declaration is that of <openssl/crypto.h>, which allows null settings.
        let result =
            unsafe { OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, std::ptr::null()) };
        assert_eq!(result, 1, "OpenSSL reads no input here, so only a lack of memory can fail its initialization");
    }
}

/// The command line as text, or what to say of an argument that is none.
fn texts(words: impl Iterator<Item = OsString>) -> Result<Vec<String>, String> {
    let text = |word: OsString| word.into_string().map_err(|word| format!("{word:?}: the argument is not valid UTF-8"));
    words.map(text).collect()
}

fn serve(words: &[String], system: &SystemProperties) -> ExitCode {
    oxkeeper::dev::end_with_parent();
    oxkeeper::log_to_stdout();
    log_output::start();
    let code = start_and_run(words, system);
    log_output::flush();
    code
}

fn start_and_run(words: &[String], system: &SystemProperties) -> ExitCode {
    take_descriptors();
    oxkeeper::signals::answer_quit();
    let ending = Ending::watch();
    let config = if words.is_empty() { Config::embedded(system) } else { Config::from_arguments(words, system) };
    let config = match config {
        Ok(config) => config,
        Err(error) => {
            log_output::print_error(&format!("{error}\nInvalid config, exiting abnormally"));
            return ExitCode::from(error.exit_code());
        }
    };
    config.log_notes();
    notify_systemd("STATUS=Loading the data");
    oxkeeper::server::wait_for_space(&config);
    match Server::start(&config).and_then(|server| run(server, &ending)) {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            // Who was asked to end does not wait for space.
            if ending.state().code == 0 {
                oxkeeper::server::start_over(&error);
            }
            tracing::error!(%error, "fatal error, exiting");
            log_output::print_error(&error.to_string());
            ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(1))
        }
    }
}

/// Reports a state to systemd as sd_notify(3) does, if the unit asks for that.
fn notify_systemd(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    if let Err(error) = send_datagram(&socket, state) {
        tracing::warn!(%error, ?socket, "cannot notify systemd (NOTIFY_SOCKET)");
    }
}

/// `socket` is a path, or on Linux an abstract name after `@`.
fn send_datagram(socket: &std::ffi::OsStr, text: &str) -> std::io::Result<usize> {
    #[cfg(target_os = "linux")]
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    let address = match socket.as_encoded_bytes().strip_prefix(b"@") {
        #[cfg(target_os = "linux")]
        Some(name) => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(NOTIFY_TIMEOUT))?;
    sender.send_to_addr(text.as_bytes(), &address)
}

/// How long a notification may wait for systemd.
const NOTIFY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

/// As many as the system allows, as a JVM does (`MaxFDLimit`): a shell gives 1024, and each client takes one.
fn take_descriptors() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::warn!(%error, "cannot raise the open file limit (ulimit -n); each client connection needs one descriptor");
    }
}

/// How long a server that is stopped waits for its disk; systemd and Kubernetes kill it after 30 s.
const PATIENCE: std::time::Duration = std::time::Duration::from_secs(20);

#[derive(Default)]
struct Signalled {
    /// Ends the server, once there is one.
    close: Option<Box<dyn FnOnce() + Send>>,
    /// 128 and the number of the signal that has come, as of a JVM.
    code: u8,
}

/// What a signal comes to.
#[derive(Clone, Default)]
struct Ending(Arc<Mutex<Signalled>>);

impl Ending {
    /// From the start on: the first process of a container gets no signal that it does not listen for. Without a server there is
    /// nothing to write.
    fn watch() -> Ending {
        let ending = Ending::default();
        let here = ending.clone();
        std::thread::spawn(move || {
            let Ok(code) = oxkeeper::signals::wait() else { return };
            let close = {
                let mut state = here.state();
                state.code = code;
                state.close.take()
            };
            let Some(close) = close else { log_output::exit(code.into()) };
            tracing::info!(code, "shutting down: rejecting new requests and flushing the transaction log");
            notify_systemd("STOPPING=1\nSTATUS=Flushing the transaction log");
            close();
            let end = move |why| {
                tracing::warn!("{why}: exiting now; unacknowledged writes may be missing after a restart");
                log_output::exit(code.into())
            };
            std::thread::spawn(move || {
                std::thread::sleep(PATIENCE);
                end("shutdown timed out waiting for the disk");
            });
            if oxkeeper::signals::wait().is_ok() {
                end("received a second signal during shutdown");
            }
        });
        ending
    }

    fn state(&self) -> MutexGuard<'_, Signalled> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs until a signal or until the log can no longer be trusted.
fn run(server: Server, ending: &Ending) -> Result<u8, ServerError> {
    ending.state().close = Some(Box::new(server.closer()));
    // A member is ready without a quorum, which cannot form before the other members have started.
    notify_systemd("READY=1\nSTATUS=The data is loaded and the ports are open");
    server.wait()?;
    Ok(ending.state().code)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::ffi::OsStringExt;

    #[test]
    fn a_server_may_open_as_many_files_as_the_system_allows() {
        let limit = getrlimit(Resource::Nofile);
        let lower = limit.maximum.map(|most| most.min(1024) - 1);
        setrlimit(Resource::Nofile, Rlimit { current: lower, ..limit }).unwrap();
        take_descriptors();
        assert_eq!(getrlimit(Resource::Nofile).current, limit.maximum);
    }

    #[test]
    fn an_argument_that_is_no_text_is_named() {
        let words =
            |last: &[u8]| texts([&b"oxkeeper"[..], last].map(|word| OsString::from_vec(word.to_vec())).into_iter());
        assert_eq!(words("zoo-é.cfg".as_bytes()), Ok(vec!["oxkeeper".into(), "zoo-é.cfg".into()]));
        assert_eq!(words(b"zoo-\xe9.cfg"), Err("\"zoo-\\xE9.cfg\": the argument is not valid UTF-8".into()));
    }
}
