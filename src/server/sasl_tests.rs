//! Clients that authenticate to a server in this process.

use crate::client::{Client, CreateMode, Login, Options};
use crate::config::{Config, SystemProperties};
use crate::server::Server;
use crate::wire::proto::ErrorCode;
use crate::wire::proto::acl::{ALL, Acl};
use std::path::Path;

fn start(directory: &Path, more: &str, system: &SystemProperties) -> Server {
    let text = format!(
        "dataDir={}\nclientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n{more}",
        directory.display()
    );
    Server::start(&Config::parse(text.as_bytes(), &directory.join("zoo.cfg"), system).unwrap()).unwrap()
}

#[tokio::test]
async fn a_client_logs_in_with_the_password_of_its_jaas_section() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("jaas.conf");
    let sections = "Server { M required user_bob=secret; }; Client { M required username=bob password=secret; };
        Wrong { M required username=bob password=guess; };";
    std::fs::write(&file, sections).unwrap();
    let system = |section| {
        let file = ("java.security.auth.login.config", file.to_str().unwrap());
        SystemProperties::of([file, ("zookeeper.sasl.clientconfig", section)])
    };
    let more =
        "sessionRequireClientSASLAuth=true\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    let server = start(directory.path(), more, &system("Client"));
    let (address, options) = ([server.address()], Options::default());
    let connect = |section| Client::connect_as(&address, &options, Login::of(&system(section)).unwrap());
    let (client, _events) = connect("Client").await.unwrap();
    let (second, _events) = client.another().await.unwrap();
    assert!(second.who_am_i().await.unwrap().contains(&("sasl".into(), "bob".into())));
    assert!(connect("Wrong").await.unwrap_err().is_rejected_login());
    assert!(Login::of(&system("Missing")).unwrap_err().contains("no section Missing"));
    tokio::task::spawn_blocking(|| server.stop().unwrap()).await.unwrap();
}

#[tokio::test]
async fn the_scheme_key_accepts_multiples_of_the_key_if_it_is_configured() {
    for is_configured in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let more = if is_configured {
            "authProvider.1=org.apache.zookeeper.server.auth.KeyAuthenticationProvider"
        } else {
            ""
        };
        let server = start(directory.path(), more, &SystemProperties::default());
        let (owner, _events) = Client::connect(&[server.address()], &Options::default()).await.unwrap();
        let created = owner.create("/key", Some(b"5"), &[Acl::new(ALL, "key", "")], CreateMode::Persistent).await;
        assert_eq!(created.err().and_then(|error| error.code()), (!is_configured).then_some(ErrorCode::INVALID_ACL));
        for (number, is_right) in [("25", is_configured), ("26", false), ("five", false)] {
            let (client, _events) = owner.another().await.unwrap();
            assert!(client.get_data("/key", false).await.is_err());
            assert_eq!(client.add_auth("key", number.as_bytes()).await.is_ok(), is_right, "{number}");
            assert_eq!(client.get_data("/key", false).await.is_ok(), is_right, "{number}");
        }
        tokio::task::spawn_blocking(|| server.stop().unwrap()).await.unwrap();
    }
}
