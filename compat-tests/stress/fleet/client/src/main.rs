//! The processes of `scripts/bench fleet`. Each has one thread, reads commands from standard input, and answers each
//! with one line of JSON. It ends with its input. No code is shared with the server under test.

mod bystander;
mod event_loop;
mod fleet;
mod floor;
mod frames;
mod instance;
mod session;
mod stream;
mod tls;
mod wire;
mod znodes;

use bystander::Bystander;
use fleet::Fleet;
use floor::Floor;
use session::Connector;
use std::path::Path;
use std::process::ExitCode;

const USAGE: &str = "usage: fleet-client fleet SERVERS FIRST_ID END_ID SHARED_WATCHES OWN_WATCHES
       fleet-client bystander SERVERS
       fleet-client floor CHILDREN
For TLS, set FLEET_CERTIFICATES to a directory with ca.pem, own.pem and own.key.";

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn run(arguments: &[&str]) -> Result<()> {
    let certificates = std::env::var_os("FLEET_CERTIFICATES");
    let certificates = certificates.as_ref().map(Path::new);
    let poll = mio::Poll::new()?;
    let registry = poll.registry().try_clone()?;

    match arguments {
        ["fleet", servers, first, end, shared, own] => {
            let connector = Connector::new(registry, servers, certificates)?;
            event_loop::run(poll, Fleet::new(connector, first.parse()?..end.parse()?, shared.parse()?, own.parse()?))
        }
        ["bystander", servers] => {
            event_loop::run(poll, Bystander::new(Connector::new(registry, servers, certificates)?))
        }
        ["floor", children] => event_loop::run(poll, Floor::new(registry, children.parse()?, certificates)?),
        _ => Err(USAGE.into()),
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let Err(error) = run(&arguments.iter().map(String::as_str).collect::<Vec<_>>()) {
        eprintln!("fleet-client: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
