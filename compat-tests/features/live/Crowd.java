import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.ZooKeeper;

/**
 * Crowd idle COUNT SERVERS opens that many sessions. Crowd locks SERVERS... has one Curator client for each connect string compete
 * for a lock. Each line of input prints the counts as JSON, and its end stops the program.
 */
public class Crowd {
    static final int TIMEOUT_MS = 30_000;
    static final AtomicInteger disconnected = new AtomicInteger();
    static final AtomicInteger expired = new AtomicInteger();
    static final AtomicInteger locked = new AtomicInteger();
    static final AtomicInteger failed = new AtomicInteger();

    public static void main(String[] arguments) throws Exception {
        if (arguments[0].equals("idle")) {
            idle(Integer.parseInt(arguments[1]), arguments[2]);
        } else {
            for (int index = 1; index < arguments.length; index++) {
                compete(arguments[index]);
            }
        }

        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            System.out.printf("{\"disconnected\": %s, \"expired\": %s, \"locked\": %s, \"failed\": %s}%n",
                    disconnected, expired, locked, failed);
        }
        Runtime.getRuntime().halt(0);
    }

    static void idle(int count, String servers) throws Exception {
        CountDownLatch connected = new CountDownLatch(count);
        for (int index = 0; index < count; index++) {
            new ZooKeeper(servers, TIMEOUT_MS, (WatchedEvent event) -> {
                switch (event.getState()) {
                    case SyncConnected: connected.countDown(); break;
                    case Disconnected: disconnected.incrementAndGet(); break;
                    case Expired: expired.incrementAndGet(); break;
                    default: failed.incrementAndGet();
                }
            });
        }
        connected.await();
    }

    static void compete(String servers) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(servers).sessionTimeoutMs(TIMEOUT_MS)
                .ensembleTracker(false).retryPolicy(new RetryOneTime(100)).build();
        client.getConnectionStateListenable().addListener((ignored, state) -> disconnected.addAndGet(state.isConnected() ? 0 : 1));
        client.start();
        client.blockUntilConnected();

        InterProcessMutex mutex = new InterProcessMutex(client, "/app/lock");
        new Thread(() -> {
            try {
                while (true) {
                    mutex.acquire();
                    locked.incrementAndGet();
                    Thread.sleep(10);
                    mutex.release();
                }
            } catch (Exception error) {
                error.printStackTrace();
                failed.incrementAndGet();
            }
        }).start();
    }
}
