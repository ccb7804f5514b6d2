//! Reads what a client needs from a server's installation. It does not load the configuration as a server does, because
//! the commands must also work beside one that is invalid, and on a new host that has no `myid` yet.

use std::io;
use std::path::{Path, PathBuf};

use crate::commands::environment_file::EnvironmentFile;
use crate::commands::installation::is_service;
use crate::config::{ClientAddress, Ensemble, Member, Properties, SystemProperties, text};

pub(super) const ORIGIN: &str = "the installed configuration";
/// The server may write the directory of zoo.cfg, so this file is elsewhere.
const SUPER_USER_FILE: &str = "/etc/oxkeeper/super.auth";
const STORE_SETTINGS: [&str; 4] = ["location", "password", "passwordPath", "type"];

pub(super) struct Installed {
    /// The path of zoo.cfg.
    pub config: PathBuf,
    pub plain: Option<ClientAddress>,
    pub secure: Option<ClientAddress>,
    /// The plaintext port takes TLS too.
    pub has_port_unification: bool,
    /// `setup.stage` shows that all members have a secure port.
    pub is_past_first_stage: bool,
    /// Empty for a standalone server.
    pub ensemble: Ensemble,
    /// Why the server lines of a secured ensemble cannot be read.
    pub unknown_members: Option<String>,
    id: Option<i64>,
    /// The properties for the commands.
    pub client: SystemProperties,
    /// Only the server of the systemd unit has one.
    pub super_user_file: Option<PathBuf>,
}

/// The settings of the server, from zoo.cfg or else from its system properties.
struct Settings {
    file: Properties,
    system: SystemProperties,
}

impl Installed {
    pub(super) fn read(config: &Path, environment: &EnvironmentFile) -> io::Result<Installed> {
        let (system, _) = SystemProperties::collect([], "SERVER_JVMFLAGS", |name| environment.get(name));
        let settings = Settings { file: properties(config)?, system };
        let (ensemble, unknown_members) = match settings.ensemble() {
            Ok(ensemble) => (ensemble, None),
            Err(why) => (Ensemble::default(), settings.get("secureClientPort").is_some().then_some(why)),
        };
        let id = settings.id();

        let own = id.and_then(|id| ensemble.members.get(&id));
        let plain = own.and_then(|own| own.client.clone()).or_else(|| settings.address("clientPort"));
        let secure = own.and_then(|own| own.secure_client.clone()).or_else(|| settings.address("secureClientPort"));

        // JVMFLAGS has the server's JAAS file here, so it does not override the client's flags as it does elsewhere.
        let of_client = |name: &str| environment.get(name).filter(|_| name == "CLIENT_JVMFLAGS");
        let (mut client, _) = SystemProperties::collect([], "CLIENT_JVMFLAGS", of_client);
        if secure.is_some() && !super::has_stores(&client) {
            settings.lend_stores(&mut client);
        }

        let has_port_unification =
            settings.get("client.portUnification").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let super_user_file = is_service(config).then(|| SUPER_USER_FILE.into());
        Ok(Installed {
            config: config.into(),
            plain,
            secure,
            has_port_unification,
            is_past_first_stage: settings.get("setup.stage").is_some_and(|stage| stage != "1"),
            ensemble,
            unknown_members,
            id,
            client,
            super_user_file,
        })
    }

    pub(super) fn own_member(&self) -> Option<&Member> {
        self.ensemble.members.get(&self.id?)
    }
}

fn properties(file: &Path) -> io::Result<Properties> {
    Properties::parse(&text::read_bytes(file)?).map_err(|error| io::Error::other(error.to_string()))
}

impl Settings {
    fn get(&self, key: &str) -> Option<&str> {
        let of_system = || Some(self.system.get(&format!("zookeeper.{key}"))?.value.as_str());
        self.file.get(key).map(|line| line.value.trim()).or_else(of_system).filter(|value| !value.is_empty())
    }

    fn id(&self) -> Option<i64> {
        text::read(&Path::new(self.get("dataDir")?).join("myid")).ok()?.split_whitespace().next()?.parse().ok()
    }

    fn ensemble(&self) -> Result<Ensemble, String> {
        let read = |file: &str| properties(file.as_ref()).map_err(|error| format!("{file}: {error}"));
        let dynamic = self.get("dynamicConfigFile").map(read).transpose()?;
        let lines = dynamic.as_ref().unwrap_or(&self.file).entries.iter();
        Ensemble::parse(lines.filter(|line| Ensemble::owns(&line.key))).map_err(|error| error.to_string())
    }

    /// The port of `key`, with the address of `keyAddress`.
    fn address(&self, key: &str) -> Option<ClientAddress> {
        let port = self.get(key)?.parse::<u16>().ok().filter(|port| *port != 0)?;
        let host = self.get(&format!("{key}Address")).unwrap_or("0.0.0.0").trim_matches(['[', ']']);
        Member::parse(0, &format!("localhost:1:2;[{host}]:{port}")).ok()?.client
    }

    /// Lets a client present the server's certificate. If the members show each other that certificate, their CA signs
    /// it, and the trust store of the client port may have only the CA of the applications.
    fn lend_stores(&self, client: &mut SystemProperties) {
        let is_shared = self.get("ssl.quorum.trustStore.location").is_some()
            && self.get("ssl.quorum.keyStore.location") == self.get("ssl.keyStore.location");
        let trusted = if is_shared { "ssl.quorum.trustStore" } else { "ssl.trustStore" };

        for (from, to) in [("ssl.keyStore", "ssl.keyStore"), (trusted, "ssl.trustStore")] {
            for setting in STORE_SETTINGS {
                if let Some(value) = self.get(&format!("{from}.{setting}")) {
                    client.set(&format!("zookeeper.{to}.{setting}"), value, ORIGIN);
                }
            }
        }
    }
}
