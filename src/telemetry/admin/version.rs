//! Version strings. Clients and tools detect features by the version, so the server reports Apache ZooKeeper's number
//! with Oxkeeper's revision and build date. Oxkeeper's own number appears separately, as in `envi` and the log.

/// A macro, because `concat!` takes no constant. `scripts/version --check` compares it with the tests' Java server.
macro_rules! reference {
    () => {
        "3.9.7"
    };
}

/// The Apache ZooKeeper release whose behaviour this server implements, and against which it is tested.
pub const REFERENCE: &str = reference!();

/// The version string in `srvr`, `stat`, `mntr` and `envi`.
pub const FULL: &str = concat!(reference!(), "-", env!("OXKEEPER_REVISION"), ", built on ", env!("OXKEEPER_BUILT_ON"));

/// This program's own version.
pub const OXKEEPER: &str = env!("CARGO_PKG_VERSION");

/// The output of `zkServer.sh version`. It begins like Apache ZooKeeper's, because scripts parse it.
pub const BANNER: &str = concat!(
    "Apache ZooKeeper, version ",
    reference!(),
    " ",
    env!("OXKEEPER_BUILT_ON"),
    " (oxkeeper ",
    env!("CARGO_PKG_VERSION"),
    ")\n"
);
