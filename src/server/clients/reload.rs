//! The reloadable settings of the reactors: limits, rates, blocks, confinement, logins and session passwords.

use super::reactor_settings;
use crate::config::{Config, LoginModule};
use crate::os::platform::Memory;
use crate::reactor::Settings;
use crate::security::auth::sasl::Logins;
use crate::security::{jaas, logins};
use crate::server::driver::Driver;
use crate::server::live::{Part, Reload};
use crate::server::locked;
use crate::server::login_files::LoginFiles;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

/// How long a reload waits for a reactor that is writing to a stalled disk. It switches afterwards in any case.
const REACTOR_TIMEOUT: Duration = Duration::from_secs(5);

pub(in crate::server) struct ClientSettings {
    driver: Arc<Driver>,
    current: Mutex<Arc<Settings>>,
    /// Only for reporting a change.
    jaas_section: Mutex<Option<Vec<LoginModule>>>,
    /// It takes part in reloads for as long as it lives.
    _login_files: Arc<LoginFiles>,
}

fn rate_keys(config: &Config) -> (i32, &[String], &[String], bool) {
    (
        config.request_rate_per_identity,
        &config.request_rate_identities,
        &config.request_rate_prefixes,
        config.request_rate_delay,
    )
}

impl ClientSettings {
    pub(crate) fn new(config: &Config, settings: Settings, driver: &Arc<Driver>) -> Arc<Self> {
        let this = Arc::new(ClientSettings {
            driver: driver.clone(),
            current: Mutex::new(Arc::new(settings)),
            jaas_section: Mutex::new(jaas::section(config, &config.sasl_server_config).unwrap_or_default()),
            _login_files: LoginFiles::register(&driver.live),
        });
        driver.live.register(&this);
        this
    }

    pub(crate) fn current(&self) -> Arc<Settings> {
        locked(&self.current).clone()
    }

    fn switch(&self, new: &Arc<Settings>) {
        *locked(&self.current) = new.clone();

        let memory = Memory::of_this_process().limit;
        let (sender, done) = mpsc::channel::<()>();
        for (mailbox, sender) in self.driver.mailboxes.iter().zip(std::iter::repeat(sender)) {
            let new = new.clone();
            mailbox.query(Box::new(move |reactor| {
                reactor.configure(new);
                reactor.raise_memory(memory);
                drop(sender);
            }));
        }
        let _ = done.recv_timeout(REACTOR_TIMEOUT);
    }
}

impl Part for ClientSettings {
    fn prepare(self: Arc<Self>, reload: &mut Reload) -> Result<(), String> {
        let passwords = self.driver.session_secrets.prepare(reload)?;
        let confinement = self.driver.confinement.prepare(reload)?;
        let config = &*reload.config;
        let old = self.current();
        let name = &config.sasl_server_config;

        let section = jaas::section(config, name)?;
        let logins = section.as_ref().map_or(Ok(None), |_| logins::of_clients(config)).map_err(|error| error.0)?;
        let has_users = |logins: &Option<Arc<Logins>>| logins.as_ref().is_some_and(|it| it.has_users());
        if has_users(&old.sasl) && !has_users(&logins) {
            return Err(format!("the JAAS file has no section {name} with a user, so no client could log in"));
        }
        if section != *locked(&self.jaas_section) {
            reload.report.reloaded.push(format!("the JAAS section {name}"));
        }

        let policy = logins::with_digests(&old.policy, config);
        let new_digest = policy.super_digest.as_ref().filter(|_| policy.super_digest != old.policy.super_digest);
        if new_digest.is_some_and(|id| !id.is_empty() && !policy.digest_algorithm.could_produce(id)) {
            return Err("no password matches superDigest: expected a user, a colon and a whole hash in Base64".into());
        }

        let security = (policy, logins);
        let mut settings = reactor_settings(config, old.field_max, security, old.budget.clone(), &self.driver);
        settings.passwords = passwords;
        settings.confinement = confinement;
        settings.keeper.clone_from(&old.keeper);
        settings.large = Arc::new(old.large.with_limits_of(&settings.large));
        // New buckets would allow another burst.
        if rate_keys(config) == rate_keys(&reload.before) {
            settings.rates = old.rates.clone();
            settings.prefix_rates = old.prefix_rates.clone();
        }

        let new = Arc::new(settings);
        reload.on_commit(move || {
            *locked(&self.jaas_section) = section;
            self.switch(&new);
            self.driver.session_secrets.set(new.passwords.clone());
            self.driver.confinement.set(new.confinement.clone());
        });
        Ok(())
    }
}
