//! This server's [`Report`], for `oxkeeper status` and the web page. It may wait briefly for a disk, so it runs on a worker.

use super::{CommandRunner, listing};
use crate::consensus::rehearsal::{self, Rehearsal};
use crate::member::{Contacts, Member, Mode};
use crate::policy::guard::{ACTIVE_MS, Source};
use crate::server::admin::health::HealthView;
use crate::server::admin::memory_watch;
use crate::server::net::limits::PortKind;
use crate::survey::{BRIEF_FIELD, FINDINGS_FIELD, Intake, Peer, PeerView, PortLoad, Report, Role};
use crate::telemetry::admin::version;
use std::sync::Arc;

/// The newest digest samples that a report holds. They span more transactions than a healthy member lags.
const DIGESTS_MAX: usize = 100;

/// The client that asks for a report, and whether it uses the secure port.
type Caller = Option<(Source, bool)>;

impl CommandRunner {
    /// The lines that `srvr+` adds to the text of `srvr` if the full report is withheld. Earlier releases read only the
    /// findings.
    pub(super) async fn brief_report_lines(self: &Arc<Self>, caller: Caller) -> Option<String> {
        let mut report = self.reports_findings.then(|| self.brief_report(1))?;
        report.resources = Some(memory_watch::resources(self.driver.budget.memory()));
        let (runner, ignores_quotas) = (self.clone(), report.ignores_hard_quotas);
        let read = async move {
            let files = &runner.monitor.files;
            let quota_warning = runner.quota_warning(ignores_quotas);
            ((files.disks(), files.oracle(), runner.intake(caller), quota_warning), String::new())
        };
        if let Ok(((disks, oracle, mut intake, quota_warning), _)) = self.statuses.run_with(read).await {
            intake
                .ports
                .iter_mut()
                .flatten()
                .for_each(|load| *load = PortLoad { connections: load.connections, ..PortLoad::default() });
            report.warnings.extend(disks.warnings());
            report.warnings.extend(quota_warning);
            report.oracle = oracle;
            report.intake = Some(intake);
        }

        let findings = Some(&report.findings).filter(|findings| !findings.sick.is_empty());
        let findings = findings.map(|findings| format!("{FINDINGS_FIELD}: {}\n", serde_json::json!(findings)));
        let mut fields = serde_json::json!(report);
        fields.as_object_mut()?.retain(|name, value| !value.is_null() && name != "digests");
        Some(format!("{}{BRIEF_FIELD}: {fields}\n", findings.unwrap_or_default()))
    }

    /// The client address of this server, with the host of its server line.
    pub(in crate::server) fn own_address(&self, report: &Report) -> String {
        let ensemble = report.ensemble();
        let own = ensemble.as_ref().and_then(|ensemble| ensemble.members.get(&report.id?)?.addresses.first());
        let settings = self.settings();
        let port = Some(settings.client_port).filter(|port| *port >= 0).unwrap_or(settings.secure_client_port);
        format!("{}:{port}", own.map_or("localhost".into(), |own| own.host.to_string()))
    }

    /// The fields of the command `member_report`.
    pub(in crate::server) fn member_report(&self) -> serde_json::Value {
        let report = self.status_report(0);
        let secure_port = u16::try_from(self.settings().secure_client_port).ok();
        let (address, refusals) = (self.own_address(&report), self.driver.confinement.refusals());
        serde_json::json!({"address": address, "secure_port": secure_port, "report": report, "refusals": refusals})
    }

    /// The full report, for a client port.
    pub(super) fn report_for(&self, caller: Caller) -> Report {
        Report { intake: Some(self.intake(caller)), ..self.status_report(1) }
    }

    fn intake(&self, caller: Caller) -> Intake {
        let config = self.driver.live.config();
        let load = |is_secure: bool| {
            let caller = caller.as_ref().filter(|(_, secure)| *secure == is_secure).map(|(source, _)| source);
            PortLoad::of(&self.driver.client_ports[usize::from(is_secure)].by_source(caller))
        };

        let expiry = self.monitor.certificate_expiries().find(|(store, _)| store.starts_with("ssl.keyStore"));
        let has_tls = self.has_secure_port() || config.client_port_unification;
        let is_valid = expiry.is_none_or(|(_, seconds)| seconds >= self.driver.clock.wall_ms() / 1_000);

        Intake {
            ports: [self.has_plain_port().then(|| load(false)), self.has_secure_port().then(|| load(true))],
            per_address_max: config.max_client_cnxns.try_into().unwrap_or(0),
            total_max: config.max_cnxns.try_into().unwrap_or(0),
            free_descriptors: PortKind::Clients.free_descriptors(),
            has_valid_certificate: has_tls.then_some(is_valid),
        }
    }

    /// `own_connections` is the number of client connections that belong to the caller. They are not counted.
    pub(in crate::server) fn status_report(&self, own_connections: usize) -> Report {
        let driver = &self.driver;
        let disks = self.monitor.files.disks();
        let mut brief = self.brief_report(own_connections);
        brief.warnings.extend(disks.warnings());
        brief.warnings.extend(self.quota_warning(brief.ignores_hard_quotas));

        let role = brief.role;
        let (zxid, digest) = driver.tree.read(|tree| (tree.zxid(), tree.digest_enabled().then(|| tree.digest())));
        let samples = driver.member(Member::digests);
        let samples = samples[samples.len().saturating_sub(DIGESTS_MAX)..].iter().copied();
        let digests = digest.filter(|_| role.serves()).map(|digest| samples.chain([(zxid, digest as i64)]));
        let configuration = driver.member(Member::configuration);
        Report {
            reason: (!role.serves()).then(|| driver.why_not_serving().or_else(|| driver.progress())).flatten(),
            digests: digests.into_iter().flatten().map(|(zxid, digest)| (zxid.0, digest)).collect(),
            disk: disks.space.into_iter().flatten().min_by_key(|disk| disk.free_percent()),
            membership: configuration.as_ref().map(|known| known.active.to_string()),
            is_reconfiguring: configuration.is_some_and(|known| known.proposed.is_some()),
            resources: Some(memory_watch::resources(driver.budget.memory())),
            rehearsal: driver.rehearsal(),
            oracle: self.monitor.files.oracle(),
            digest_counts: Some(driver.tree.read(|tree| tree.digest_counts())),
            ..brief
        }
    }

    /// The members with which a new TLS connection fails. The reasons name certificates, so they go with the full report.
    pub(super) fn handshake_failures(&self) -> Vec<(i64, String)> {
        let failures = self.driver.member_stores.get().map(|stores| stores.failures()).unwrap_or_default();
        let shown = |why| if self.gives_full_report { why } else { "run oxkeeper check on both".into() };
        failures.into_iter().map(|(id, why)| (id, shown(why))).collect()
    }

    /// The limits that act, except for the budgets, and the trouble with certificates.
    fn warnings(&self, own_connections: usize) -> Vec<String> {
        let driver = &self.driver;
        let wall_ms = driver.clock.wall_ms();
        let mut warnings = Vec::from_iter(driver.closes.limit_hits.active(driver.clock.now_ms()).map(String::from));

        warnings.extend(driver.reactor_load.advice(driver.connections().saturating_sub(own_connections)));
        if driver.member(|member| member.engine().over_quota_ms).is_some_and(|at_ms| wall_ms - at_ms < ACTIVE_MS) {
            warnings.push("rejects writes above a hard quota; its log names the subtree".into());
        }
        for (store, _) in self.monitor.certificate_expiries().filter(|(_, seconds)| *seconds < wall_ms / 1_000) {
            warnings.push(format!("uses an expired certificate from {store}; renew it, and run oxkeeper reload"));
        }
        warnings.extend(driver.live.warnings());
        warnings
    }

    /// It may read many quotas, so it needs a worker.
    fn quota_warning(&self, ignores_hard_quotas: bool) -> Option<String> {
        let is_misleading = ignores_hard_quotas && listing::has_hard_quota(&self.driver.tree);
        is_misleading.then(|| "does not enforce the hard quotas that are set; that needs enforceQuota=true".into())
    }

    /// The part that names no other host, and says no more about the data than `srvr`. It reads no file.
    fn brief_report(&self, own_connections: usize) -> Report {
        let (driver, id) = (&self.driver, self.settings.server_id);
        let (status, configuration) = driver.member(|member| (member.status(), member.configuration()));
        let role = match status.mode {
            _ if status.is_stopping => Role::Stopping,
            Mode::Standalone => Role::Standalone,
            Mode::Looking => Role::Looking,
            Mode::Syncing => Role::Syncing,
            Mode::Leading => Role::Leader,
            Mode::Following => Role::Follower,
            Mode::Observing => Role::Observer,
            Mode::ReadOnly => Role::ReadOnly,
        };
        let listed = configuration.as_ref().and_then(|known| known.active.members.get(&id)?.addresses.first());
        let at_start = self.settings.member.as_ref();
        let at_start = at_start.and_then(|own| Some((*own.quorum_ports.first()?, *own.election_ports.first()?)));
        let sync_limit_ms =
            self.settings.member.as_ref().map(|own| i64::from(own.sync_limit) * i64::from(self.settings.tick_time_ms));
        let contacts = driver.contacts();
        Report {
            implementation: "oxkeeper".into(),
            version: version::OXKEEPER.into(),
            id: configuration.as_ref().map(|_| id),
            role,
            guard: driver.member(|member| member.guard().map(|guard| guard.label().into())),
            uses_saved_list: self.uses_saved_list,
            zxid: Some(driver.tree.read(|tree| tree.zxid().0)),
            clients: Some(driver.connections().saturating_sub(own_connections) as u64),
            is_reconfiguring: configuration.as_ref().is_some_and(|known| known.proposed.is_some()),
            followers: driver.member(Member::followers),
            observers: driver.member(Member::observers).into_iter().map(|(_, id)| id).collect(),
            peer_ports: listed.map(|address| (address.quorum_port, address.election_port)).or(at_start),
            has_secure_line: self.has_secure_line,
            admin: self.admin.get().cloned(),
            local: self.local.get().copied(),
            findings: HealthView::of(driver).findings,
            znodes: role.serves().then(|| driver.tree.read(|tree| tree.node_count() as u64)),
            fsync: self.disk_metrics.fsync_time(driver.clock.now_us()),
            round_trip_ms: contacts.as_ref().and_then(|contacts| contacts.round_trip_ms),
            peers: contacts.map(peer_view),
            budgets_reached: driver.budget.shortages().map(|shortage| shortage.key().into()).collect(),
            warnings: self.warnings(own_connections),
            ignores_hard_quotas: role != Role::Observer && !driver.live.config().enforce_quota,
            has_quorum_tls: driver.live.config().ssl_quorum,
            setup_stage: driver.live.config().setup_stage,
            refuses_clients: !driver.serves_clients(),
            session_secrets: driver.session_secrets.report(),
            confinement: driver.confinement.report(),
            rehearsal: driver.rehearsal().map(without_causes),
            preferred_leaders: Some(driver.member(Member::preferred_leaders)),
            rehearsal_unit_ms: sync_limit_ms.map(rehearsal::unit_ms),
            ..Report::default()
        }
    }
}

/// The causes may name hosts, paths and certificates.
fn without_causes(mut rehearsal: Rehearsal) -> Rehearsal {
    for failure in &mut rehearsal.failures {
        failure.cause = "see its log".into();
    }
    rehearsal
}

fn peer_view(Contacts { leader, peers, live, is_complete, interval_ms, .. }: Contacts) -> PeerView {
    let peers =
        peers.into_iter().map(|(id, it)| Peer { id, age_ms: it.age_ms, serves: it.serves, receives: it.receives });
    PeerView { leader, peers: peers.collect(), live, is_complete, interval_ms }
}
