import java.nio.file.*;
import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.hadoop.hbase.*;
import org.apache.hadoop.hbase.client.*;
import org.apache.hadoop.hbase.zookeeper.*;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.data.*;

/**
 * Writes rows until FILE exists, then reads all of them back. Whenever FILE.check exists, it checks the cluster, writes the
 * session ids of the region servers to FILE.sessions and deletes FILE.check.
 */
class HBaseFlow extends Steps {
    static final List<ACL> HBASE_ONLY = List.of(new ACL(ZooDefs.Perms.ALL, new Id("sasl", "hbase")));
    static final int BATCH_ROWS = 10;

    final Connection connection;
    final Admin admin;
    final String parent;
    final RecoverableZooKeeper zk;
    final AtomicInteger acknowledged = new AtomicInteger();

    HBaseFlow(Connection connection, Admin admin, String parent) throws Exception {
        this.connection = connection;
        this.admin = admin;
        this.parent = parent;
        zk = new ZKWatcher(connection.getConfiguration(), "flow", null).getRecoverableZooKeeper();
    }

    void run(String file) throws Exception {
        Thread.currentThread().setUncaughtExceptionHandler(HBaseFlow::fail);
        until(120, "two region servers", () -> admin.getRegionServers().size() == 2);
        HBaseSteps.make(admin, HBaseSteps.T);
        Map<ServerName, Long> original = sessions();
        Path request = Path.of(file + ".check");
        Thread writer = new Thread(() -> write(Path.of(file)), "writer");
        writer.setDaemon(true);
        writer.start();
        int checks = 0;
        for (; writer.isAlive(); writer.join(200)) {
            if (!Files.exists(request)) {
                continue;
            }
            int before = acknowledged.get();
            Map<ServerName, Long> current = sessions();
            check(current.equals(original), "the servers and their sessions were " + original + " and are " + current);
            checkAuthenticated("check" + ++checks);
            until(60, "more acknowledged rows", () -> acknowledged.get() > before);
            List<String> ids = new ArrayList<>();
            admin.getRegionServers().forEach(server -> ids.add("0x" + Long.toHexString(original.get(server))));
            Files.write(Path.of(file + ".sessions"), ids);
            Files.delete(request);
        }
        check(admin.listDeadServers().isEmpty(), "dead region servers: " + admin.listDeadServers());
        int rows = HBaseSteps.count(connection);
        check(rows == acknowledged.get(), acknowledged + " rows were acknowledged, " + rows + " were read back");
        say(rows + " rows written and read back; same master, region servers and sessions, and sasl ACLs, at " + checks + " checks");
    }

    static void fail(Thread thread, Throwable error) {
        error.printStackTrace();
        check(false, thread.getName() + ": " + error);
    }

    void write(Path end) {
        try {
            while (!Files.exists(end)) {
                HBaseSteps.put(connection, acknowledged.get(), acknowledged.get() + BATCH_ROWS);
                acknowledged.addAndGet(BATCH_ROWS);
                Thread.sleep(200);
            }
        } catch (Throwable error) {
            fail(Thread.currentThread(), error);
        }
    }

    /** The session that owns the ephemeral znode of each server. A ServerName includes the start time of its process. */
    Map<ServerName, Long> sessions() throws Exception {
        Map<ServerName, Long> owners = new TreeMap<>();
        owners.put(admin.getMaster(), zk.exists(parent + "/master", false).getEphemeralOwner());
        for (ServerName server : admin.getRegionServers()) {
            owners.put(server, checkAcl("/rs/" + server).getEphemeralOwner());
        }
        return owners;
    }

    /** SASL authenticates a connection, not a session. So every server must write to protected znodes on its current connection. */
    void checkAuthenticated(String name) throws Exception {
        admin.createTable(TableDescriptorBuilder.newBuilder(TableName.valueOf(name))
                .setColumnFamily(ColumnFamilyDescriptorBuilder.of(HBaseSteps.F)).build());
        until(30, "the znode of table " + name, () -> zk.exists(parent + "/table/" + name, false) != null);
        // The master asks for the "auth" scheme, which ZooKeeper replaces with the identity that it has authenticated.
        List<ACL> acl = zk.getAcl(parent + "/table/" + name, new Stat());
        check(acl.containsAll(HBASE_ONLY), "the znode of table " + name + " has the ACL " + acl);

        // For a snapshot, each region server of the table must receive a watch event and create a znode below this one.
        String barrier = "/online-snapshot/acquired";
        for (ServerName server : admin.getRegionServers()) {
            check(admin.getRegions(server).stream().anyMatch(region -> region.getTable().equals(HBaseSteps.T)), server + " has no region");
        }
        int before = checkAcl(barrier).getCversion();
        admin.snapshot(name, HBaseSteps.T, SnapshotType.SKIPFLUSH);
        until(60, "a snapshot that uses " + barrier, () -> checkAcl(barrier).getCversion() > before);
    }

    Stat checkAcl(String path) throws Exception {
        Stat stat = new Stat();
        List<ACL> acl = zk.getAcl(parent + path, stat);
        check(acl.equals(HBASE_ONLY), path + " has the ACL " + acl);
        return stat;
    }
}
