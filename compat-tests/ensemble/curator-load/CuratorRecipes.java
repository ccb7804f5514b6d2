import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.leader.*;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;

/**
 * CuratorRecipes HOSTS SESSION_TIMEOUT_MS FILE: two sessions compete for a LeaderLatch, and increment a counter under an
 * InterProcessMutex until FILE exists. Prints "ready", and at the end one line of JSON.
 */
public class CuratorRecipes {
    static final String COUNTER = "/curator/counter";
    static final AtomicInteger suspended = new AtomicInteger(), lost = new AtomicInteger(), leaderships = new AtomicInteger();

    static CuratorFramework join(String hosts, int timeoutMs) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(hosts).sessionTimeoutMs(timeoutMs)
                .ensembleTracker(false).retryPolicy(new RetryNTimes(50, 200)).build();
        client.getConnectionStateListenable().addListener((ignored, state) -> suspended.addAndGet(state.isConnected() ? 0 : 1));
        client.getConnectionStateListenable().addListener((ignored, state) -> lost.addAndGet(state == ConnectionState.LOST ? 1 : 0));
        client.start();
        client.blockUntilConnected();
        LeaderLatch latch = new LeaderLatch(client, "/curator/latch");
        latch.addListener(new LeaderLatchListener() {
            public void isLeader() {
                leaderships.incrementAndGet();
            }

            public void notLeader() {}
        });
        latch.start();
        return client;
    }

    static int read(CuratorFramework client) throws Exception {
        return Integer.parseInt(new String(client.getData().forPath(COUNTER)));
    }

    static int increment(CuratorFramework client, Path end) throws Exception {
        InterProcessMutex lock = new InterProcessMutex(client, "/curator/lock");
        int count = 0;
        for (; !Files.exists(end); count++) {
            lock.acquire();
            client.setData().forPath(COUNTER, Integer.toString(read(client) + 1).getBytes());
            lock.release();
            Thread.sleep(20);
        }
        return count;
    }

    public static void main(String[] args) throws Exception {
        int timeoutMs = Integer.parseInt(args[1]);
        Path end = Paths.get(args[2]);
        CuratorFramework first = join(args[0], timeoutMs), second = join(args[0], timeoutMs);
        first.create().creatingParentsIfNeeded().forPath(COUNTER, "0".getBytes());
        while (leaderships.get() == 0) {
            Thread.sleep(50);
        }
        System.out.println("ready");
        Future<Integer> other = ForkJoinPool.commonPool().submit(() -> increment(second, end));
        int increments = increment(first, end) + other.get();
        System.out.printf("{\"suspended\": %d, \"lost\": %d, \"leaderships\": %d, \"increments\": %d, \"counter\": %d}%n",
                suspended.get(), lost.get(), leaderships.get(), increments, read(first));
        System.exit(0);
    }
}
