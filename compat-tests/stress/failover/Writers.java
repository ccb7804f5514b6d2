import java.net.InetSocketAddress;
import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.zookeeper.*;

/**
 * Writers HOST:PORT,... TIMEOUT_S,... PER_MEMBER PAUSE_MS WARMUP_MS: the clients of bench.py, each with a stock client that knows all members.
 * Prints "ready" after the warm-up. When its input ends, each writer completes its write, and gets one line of JSON.
 */
public class Writers {
    static final int RETRY_PAUSE_MS = 10;
    static final byte[] VALUE = new byte[100];
    static volatile boolean measuring, ending;

    /** Only makes the address of the connection visible. */
    static class Handle extends ZooKeeper {
        Handle(String hosts, int timeoutMs, Watcher watcher) throws Exception {
            super(hosts, timeoutMs, watcher);
        }

        int port() {
            InetSocketAddress address = (InetSocketAddress) testableRemoteSocketAddress();
            return address == null ? 0 : address.getPort();
        }
    }

    static class Writer extends Thread implements Watcher {
        final String hosts, path;
        final int timeoutS, pauseMs;
        final AtomicInteger disconnections = new AtomicInteger();
        volatile Handle handle;
        int port, expiries;
        long longestWaitNs;

        Writer(String hosts, int timeoutS, int pauseMs) throws Exception {
            this.hosts = hosts;
            this.timeoutS = timeoutS;
            this.pauseMs = pauseMs;

            handle = new Handle(hosts, 1000 * timeoutS, this);
            path = handle.create("/writer-", VALUE, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT_SEQUENTIAL);
            if (handle.getSessionTimeout() != 1000 * timeoutS) {
                throw new IllegalStateException("the server has granted a timeout of " + handle.getSessionTimeout() + " ms");
            }
        }

        @Override
        public void process(WatchedEvent event) {
            if (measuring && event.getState() == Event.KeeperState.Disconnected) {
                disconnections.incrementAndGet();
            }
        }

        @Override
        public void run() {
            try {
                while (!ending) {
                    long began = System.nanoTime();
                    while (!write()) {
                        Thread.sleep(RETRY_PAUSE_MS);
                    }
                    if (measuring) {
                        longestWaitNs = Math.max(longestWaitNs, System.nanoTime() - began);
                    }
                    Thread.sleep(pauseMs);
                }
            } catch (Exception error) {
                error.printStackTrace();
                System.exit(1);
            }
        }

        boolean write() throws Exception {
            try {
                handle.setData(path, VALUE, -1);
                return true;
            } catch (KeeperException.ConnectionLossException error) {
                return false;
            } catch (KeeperException.SessionExpiredException error) {
                expiries++;
                handle = new Handle(hosts, 1000 * timeoutS, this);
                return false;
            }
        }
    }

    /** The client picks its member at random. So this opens sessions until each member has its share, and closes the surplus. */
    static List<Writer> spread(String hosts, int timeoutS, int perMember, int pauseMs) throws Exception {
        List<Writer> writers = new ArrayList<>();
        Map<Integer, Integer> counts = new HashMap<>();
        while (writers.size() < perMember * hosts.split(",").length) {
            Writer writer = new Writer(hosts, timeoutS, pauseMs);
            if (counts.merge(writer.handle.port(), 1, Integer::sum) <= perMember) {
                writers.add(writer);
            } else {
                writer.handle.close();
            }
        }
        return writers;
    }

    public static void main(String[] args) throws Exception {
        List<Writer> writers = new ArrayList<>();
        for (String timeoutS : args[1].split(",")) {
            writers.addAll(spread(args[0], Integer.parseInt(timeoutS), Integer.parseInt(args[2]), Integer.parseInt(args[3])));
        }
        writers.forEach(Thread::start);
        Thread.sleep(Long.parseLong(args[4]));

        writers.forEach(writer -> writer.port = writer.handle.port());
        measuring = true;
        System.out.println("ready");

        System.in.readAllBytes();
        ending = true;
        for (Writer writer : writers) {
            writer.join();
            System.out.printf(Locale.ROOT, "{\"timeout_s\": %d, \"wait_ms\": %.1f, \"port\": %d, \"disconnections\": %d, \"expiries\": %d}%n",
                    writer.timeoutS, writer.longestWaitNs / 1e6, writer.port, writer.disconnections.get(), writer.expiries);
        }
    }
}
