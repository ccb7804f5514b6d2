use oxkeeper::client::{Client, Options};
use oxkeeper::config::{Config, SystemProperties};
use oxkeeper::server::Server;

#[tokio::test]
async fn set_and_get() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let settings = "clientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false";
    let zoo_cfg = format!("{settings}\ndataDir={}", dir.path().display());
    let config = Config::parse(zoo_cfg.as_bytes(), &dir.path().join("zoo.cfg"), &SystemProperties::default())?;
    let server = Server::start(&config)?.stop_on_drop();

    let (client, _events) = Client::connect(&[server.address()], &Options::default()).await?;
    client.set_data("/", b"hello", -1).await?;
    assert_eq!(client.get_data("/", false).await?.0, Some(b"hello".to_vec()));
    Ok(())
}
