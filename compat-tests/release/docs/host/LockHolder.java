import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

/** LockHolder.java SERVERS PATH: holds a Curator lock until SIGTERM, and prints each change of its connection's state. */
void main(String[] arguments) throws Exception {
    var client = CuratorFrameworkFactory.newClient(arguments[0], 30_000, 15_000, new RetryForever(500));
    client.getConnectionStateListenable().addListener((_, state) -> IO.println("state " + state));
    Runtime.getRuntime().addShutdownHook(new Thread(client::close));
    client.start();

    new InterProcessMutex(client, arguments[1]).acquire();
    IO.println("holds the lock");
    Thread.currentThread().join();
}
