import java.util.*;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.KeeperException;

/**
 * Mutexes SICK HEALTHY ALL: no InterProcessMutex may have two owners, if an owner stops from SUSPENDED until RECONNECTED.
 * Owners that know only the member SICK keep their locks, while rivals wait on HEALTHY. Three clients of ALL take turns on another lock.
 * Prints "ready". When its input ends, every client must get its lock once more.
 */
public class Mutexes extends Steps {
    static final List<Contender> contenders = new ArrayList<>();
    static volatile boolean ending;
    static int suspensions, losses;

    static class Contender extends Thread {
        final String hosts, path;
        final int timeoutMs;
        final boolean keeps;
        volatile int acquisitions;
        volatile Session session;

        Contender(String hosts, String path, int timeoutMs, boolean keeps) {
            this.hosts = hosts;
            this.path = path;
            this.timeoutMs = timeoutMs;
            this.keeps = keeps;
            contenders.add(this);
            start();
        }

        @Override
        public void run() {
            while (true) {
                Session current = session = new Session(path);
                try (CuratorFramework client = CuratorFrameworkFactory.builder().connectString(hosts).sessionTimeoutMs(timeoutMs)
                        .connectionTimeoutMs(timeoutMs).ensembleTracker(false).retryPolicy(new RetryNTimes(3, 200)).build()) {
                    client.getConnectionStateListenable().addListener((ignored, state) -> changed(current, state));
                    client.start();
                    contend(new InterProcessMutex(client, path));
                } catch (KeeperException e) {
                    System.err.println(path + ": opening a new session after " + e);
                } catch (Exception e) {
                    check(false, path + ": " + e);
                }
            }
        }

        void contend(InterProcessMutex mutex) throws Exception {
            while (!session.lost) {
                if (mutex.acquire(20, TimeUnit.SECONDS)) {
                    update(session, true);
                    acquisitions++;
                    do {
                        Thread.sleep(100);
                    } while (keeps && !ending && !session.lost);
                    update(session, false);
                    mutex.release();
                }
            }
        }
    }

    static class Session {
        final String path;
        volatile boolean acquired, connected, lost;

        Session(String path) {
            this.path = path;
        }
    }

    static final Map<String, Session> owners = new HashMap<>();

    static synchronized void update(Session session, boolean acquired) {
        session.acquired = acquired;
        owners.remove(session.path, session);
        if (acquired && session.connected && !session.lost) {
            check(owners.put(session.path, session) == null, session.path + " has two owners");
        }
    }

    static synchronized void changed(Session session, ConnectionState state) {
        suspensions += state == ConnectionState.SUSPENDED ? 1 : 0;
        losses += state == ConnectionState.LOST ? 1 : 0;
        session.connected = state.isConnected();
        session.lost |= state == ConnectionState.LOST;
        update(session, session.acquired);
    }

    public static void main(String[] args) throws Exception {
        for (int n = 0; n < 3; n++) {
            new Contender(args[2], "/shared", 18000, false);
            for (int timeoutMs : new int[] {4000, 6000, 12000, 15000, 18000}) {
                Contender owner = new Contender(args[0], "/timeout-" + timeoutMs + "-" + n, timeoutMs, true);
                until(60, "an owner of " + owner.path, () -> owner.acquisitions > 0);
                new Contender(args[1], owner.path, 30000, true);
            }
        }
        until(60, "all clients connected", () -> contenders.stream().allMatch(c -> c.session != null && c.session.connected));
        System.out.println("ready");
        System.in.readAllBytes();
        Map<Contender, Integer> before = new HashMap<>();
        contenders.forEach(c -> before.put(c, c.acquisitions));
        ending = true;
        until(90, "every client gets its lock again", () -> contenders.stream().allMatch(c -> c.acquisitions > before.get(c)));
        say(contenders.stream().mapToInt(c -> c.acquisitions).sum() + " acquisitions, " + suspensions + " SUSPENDED, " + losses + " LOST");
        System.exit(0);
    }
}
