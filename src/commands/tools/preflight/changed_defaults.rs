//! The defaults that differ from those of Apache ZooKeeper or of an earlier release, as notes of `oxkeeper check`. A
//! row appears only if the configuration at hand would meet it. To add one, add a row to [`CHANGES`].

use super::super::log_check::Finding;
use super::note;
use super::security::remote_admin_port;
use crate::config::Config;
use crate::server::StandaloneSecret;

struct Change {
    applies: fn(&Config) -> bool,
    what: &'static str,
    /// What to do if the operator relies on the earlier behavior.
    remedy: &'static str,
}

const CHANGES: &[Change] = &[
    Change {
        applies: |_| true,
        what: "session ids are not consecutive; only their top byte still names the server",
        remedy: "",
    },
    Change {
        applies: StandaloneSecret::applies_to,
        what: "a standalone server derives session passwords from its own secret, the file standalone.secret in dataDir",
        remedy: "Copy it with the data. Before you go back to Apache ZooKeeper or Oxkeeper 1, follow docs/start/go-back.md",
    },
    Change {
        applies: |config| config.is_quorum() && StandaloneSecret::path(config).exists(),
        what: "the sessions from this member's time as a standalone server resume only on members that have its secret",
        remedy: "While such sessions are open, copy standalone.secret into the dataDir of each other member before it starts",
    },
    Change {
        applies: |config| !config.is_quorum(),
        what: "a standalone server sends a client nothing once it has been silent for two thirds of its session timeout",
        remedy: "",
    },
    Change {
        applies: |config| has_remote_callers(config) && (config.admin_snapshot_enabled || config.admin_restore_enabled),
        what: "the admin commands snapshot and restore refuse other hosts whatever an ACL or the client port denies them",
        remedy: "Give a backup job the super user, or a user that the root's ACL names",
    },
    Change {
        applies: has_remote_callers,
        what: "session, rebalance, reload, move-leader and log-level need an administrator, except on a member's host",
        remedy: "On other hosts, put the super user into OXKEEPER_AUTH",
    },
    Change {
        applies: |config| has_remote_callers(config) && !config.four_letter_word_allowed("*"),
        what: "the admin port shows other hosts no session ids and no paths that they may not list, and resets no statistics \
               for them",
        remedy: "To allow one such command, add its word, such as cons, dump or srst, to 4lw.commands.whitelist",
    },
    Change {
        applies: |config| has_remote_callers(config) && config.admin_page_enabled && config.admin_hides_data(),
        what: "the web page shows other hosts no znodes, because the admin command snapshot is off",
        remedy: "To show them, set admin.page.enabled=true",
    },
    Change {
        applies: |config| {
            let has_https = config.admin_force_https || config.admin_port_unification;
            has_remote_callers(config) && config.may_serve_tls() && !has_https
        },
        what: "a command that uses TLS sends no password to this admin port from another host, because the port lacks HTTPS",
        remedy: "Set admin.portUnification=true, with a key store in ssl.quorum.keyStore.location",
    },
    Change {
        applies: |_| true,
        what: "the local socket, as for reload --pid, serves only callers that can read dataDir",
        remedy: "",
    },
    Change {
        applies: |config| !(config.data_dir.exists() && config.data_log_dir.exists()),
        what: "a new dataDir or dataLogDir is closed to other users",
        remedy: "If a backup job runs as another user, add it to the server's group, or create the directory yourself",
    },
    Change {
        applies: |config| config.volatile_logs && !config.data_log_dir.starts_with(&config.data_dir),
        what: "a container that has lost its transaction logs starts by itself only after a clean stop of this release",
        remedy: "Keep dataLogDir in a volume, and see \"Volumes\" in docs/deploy/container.md",
    },
    Change {
        applies: |config| config.more.ensemble.voters().count() == 3 && !config.follower_commit_enabled,
        what: "a write through a follower takes two round trips between members, as on Apache ZooKeeper, and not one as on \
               Oxkeeper 2.0",
        remedy: "For distant members, see followerCommit.enabled in docs/guarantees/failover.md",
    },
];

fn has_remote_callers(config: &Config) -> bool {
    remote_admin_port(config).is_some()
}

pub(super) fn notes(config: &Config) -> impl Iterator<Item = Finding> {
    let met = CHANGES.iter().filter(|change| (change.applies)(config));
    met.map(|change| note(format!("changed default: {}", change.what)).remedy(change.remedy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Ensemble;
    use crate::security::tls::testing::config;

    #[test]
    fn a_change_is_named_only_where_the_configuration_meets_it() {
        for (topic, meets, avoids) in [
            ("standalone.secret", "", "session.secretFile=/secret"),
            ("snapshot and restore", "", "admin.serverAddress=127.0.0.1"),
            ("move-leader", "", "admin.enableServer=false"),
            ("resets no statistics", "4lw.commands.whitelist=cons", "4lw.commands.whitelist=*"),
            ("web page", "admin.snapshot.enabled=false", ""),
            ("lacks HTTPS", "secureClientPort=2", "secureClientPort=2\nadmin.portUnification=true"),
            ("closed to other users", "dataDir=/\ndataLogDir=/no/such/directory", "dataDir=/"),
        ] {
            let names = |lines| notes(&config(&format!("clientPort=1\n{lines}"))).any(|note| note.text.contains(topic));
            assert_eq!([meets, avoids].map(names), [true, false], "{topic}");
        }
    }

    #[test]
    fn the_followers_commit_is_named_only_for_three_voters_without_the_key() {
        let names = |voters: usize, key: &str| {
            let lines = String::from_iter((1..=voters).map(|id| format!("server.{id}=zk{id}:2888:3888\n")));
            let mut config = config(&format!("clientPort=1\nfollowerCommit.enabled={key}"));
            config.more.ensemble = Ensemble::parse_text(&lines, false, false).unwrap();
            notes(&config).any(|note| note.text.contains("two round trips"))
        };

        assert_eq!([names(3, "false"), names(3, "true"), names(5, "false")], [true, false, false]);
    }
}
