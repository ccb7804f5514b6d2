import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Paths;
import java.util.*;
import java.util.concurrent.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.ha.HAServiceTarget;
import org.apache.hadoop.hdfs.HdfsConfiguration;
import org.apache.hadoop.hdfs.tools.DFSHAAdmin;
import org.apache.hadoop.hdfs.tools.NNHAServiceTarget;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.security.UserGroupInformation;
import org.apache.hadoop.security.token.Token;
import org.apache.hadoop.security.token.delegation.web.DelegationTokenManager;
import org.apache.hadoop.util.ToolRunner;
import org.apache.hadoop.yarn.api.records.*;
import org.apache.hadoop.yarn.client.RMHAServiceTarget;
import org.apache.hadoop.yarn.client.api.*;
import org.apache.hadoop.yarn.conf.YarnConfiguration;
import org.apache.hadoop.yarn.util.Records;
import org.apache.zookeeper.*;

/** Steps of the Hadoop scenario: HadoopSteps STEP [args]; the site files are on the class path, the pids of the daemons in $WORK/NAME.pid. */
public class HadoopSteps extends Steps {
    static final String WORK = System.getenv("WORK");
    static final Configuration CONF = new HdfsConfiguration(new YarnConfiguration());
    static final Path DIR = new Path("/ox");

    public static void main(String[] a) throws Exception {
        switch (a[0]) {
            case "files": files(); break;
            case "killed": killed(a[1]); break;
            case "restarted": restarted(a[1]); break;
            case "moved": moved(); break;
            case "stranger": stranger(); break;
            case "application": application(); break;
            case "tokens": tokens(); break;
            default: throw new IllegalArgumentException(a[0]);
        }
        System.exit(0);
    }

    // ---- HDFS

    static void files() throws Exception {
        until(60, "two name nodes", () -> states("nn").equals(Set.of("ACTIVE", "STANDBY")));
        Writer w = new Writer();
        until(60, "files written", () -> w.written.size() >= 50);
        w.end();
        say("active is " + active("nn"));
    }

    /** kill -9 of the active name node (nn) or of its controller (zkfc), while files are written. */
    static void killed(String what) throws Exception {
        until(60, "two name nodes", () -> states("nn").equals(Set.of("ACTIVE", "STANDBY")));
        String before = active("nn");
        Writer w = new Writer();
        until(60, "files written", () -> w.written.size() >= 20);
        kill(what + before.substring(2));
        long start = System.nanoTime();
        until(60, "fail-over", () -> !before.equals(active("nn")) && active("nn") != null);
        say("after " + before + " came " + active("nn") + " in " + (System.nanoTime() - start) / 1000000 + " ms");
        int n = w.written.size();
        until(60, "files written after the fail-over", () -> w.written.size() >= n + 20);
        w.end();
    }

    /** The server of ZooKeeper is restarted by the shell command: the active name node goes on and stays. */
    static void restarted(String command) throws Exception {
        until(60, "two name nodes", () -> states("nn").equals(Set.of("ACTIVE", "STANDBY")));
        String before = active("nn");
        Writer w = new Writer();
        check(new ProcessBuilder("sh", "-c", command).inheritIO().start().waitFor() == 0, "no restart");
        for (int i = 0; i < 40; i++) {
            Thread.sleep(200);
            check(before.equals(active("nn")), "active was " + before + ", is " + active("nn"));
        }
        w.end();
        say(before + " stayed active");
    }

    /** The operator's way: hdfs haadmin -failover, which goes through both controllers. */
    static void moved() throws Exception {
        until(60, "two name nodes", () -> states("nn").equals(Set.of("ACTIVE", "STANDBY")));
        String from = active("nn"), to = from.equals("nn1") ? "nn2" : "nn1";
        Writer w = new Writer();
        int code = ToolRunner.run(CONF, new DFSHAAdmin(), new String[] {"-failover", from, to});
        check(code == 0, "haadmin -failover: " + code);
        check(to.equals(active("nn")), "active is " + active("nn"));
        w.end();
        say("from " + from + " to " + to);
    }

    /** Who does not know the password neither reads nor changes the nodes of the election. */
    static void stranger() throws Exception {
        CountDownLatch up = new CountDownLatch(1);
        ZooKeeper zk = new ZooKeeper(CONF.get("ha.zookeeper.quorum"), 10000, e -> up.countDown());
        up.await();
        String ha = CONF.get("ha.zookeeper.parent-znode") + "/ox";
        for (String p : List.of(ha + "/ActiveStandbyElectorLock", ha + "/ActiveBreadCrumb")) {
            denied(() -> zk.getData(p, false, null));
            denied(() -> zk.setData(p, new byte[0], -1));
            denied(() -> { zk.delete(p, -1); return null; });
        }
        zk.addAuthInfo("digest", "hdfs:secret".getBytes());
        String lock = new String(zk.getData(ha + "/ActiveStandbyElectorLock", false, null), StandardCharsets.ISO_8859_1);
        check(lock.contains(active("nn")), "the lock names " + lock);
        zk.close();
        say("the lock names " + active("nn") + " to those who may read it");
    }

    static void denied(Callable<?> c) throws Exception {
        try {
            c.call();
            check(false, "a stranger is let in");
        } catch (KeeperException.NoAuthException e) {
            // as it should be
        }
    }

    /** Writes small files one after the other until it is ended, and then reads them all. */
    static class Writer extends Thread {
        final List<String> written = Collections.synchronizedList(new ArrayList<>());
        final FileSystem fs = FileSystem.newInstance(CONF);
        volatile boolean end;
        volatile Exception error;

        Writer() throws Exception {
            start();
        }

        public void run() {
            try {
                while (!end) {
                    String name = UUID.randomUUID().toString();
                    try (FSDataOutputStream o = fs.create(new Path(DIR, name))) {
                        o.writeBytes(name);
                    }
                    written.add(name);
                }
            } catch (Exception e) {
                e.printStackTrace();
                error = e;
            }
        }

        void end() throws Exception {
            end = true;
            join(60000);
            check(error == null, "writer: " + error);
            for (String name : written) {
                try (FSDataInputStream i = fs.open(new Path(DIR, name))) {
                    check(new String(i.readAllBytes()).equals(name), "content of " + name);
                }
            }
            say(written.size() + " files written and read");
            fs.close();
        }
    }

    // ---- YARN

    /** An application that survives its resource manager: what the next one knows of it comes from ZooKeeper. */
    static void application() throws Exception {
        until(60, "two resource managers", () -> states("rm").equals(Set.of("ACTIVE", "STANDBY")));
        YarnClient client = YarnClient.createYarnClient();
        client.init(CONF);
        client.start();
        List<ApplicationId> done = new ArrayList<>();
        for (int i = 0; i < 10; i++) {
            done.add(submit(client));
            client.killApplication(done.get(i));
        }
        ApplicationId id = submit(client);
        until(60, "accepted", () -> state(client, id) == YarnApplicationState.ACCEPTED && client.getAMRMToken(id) != null);
        UserGroupInformation.getCurrentUser().addToken(client.getAMRMToken(id));
        AMRMClient<AMRMClient.ContainerRequest> master = AMRMClient.createAMRMClient();
        master.init(CONF);
        master.start();
        master.registerApplicationMaster("localhost", 1, "");
        until(60, "running", () -> state(client, id) == YarnApplicationState.RUNNING);
        String before = active("rm");
        kill(before);
        long start = System.nanoTime();
        until(60, "fail-over", () -> active("rm") != null);
        say("after " + before + " came " + active("rm") + " in " + (System.nanoTime() - start) / 1000000 + " ms");
        master.allocate(0.5f);
        until(60, "running again", () -> state(client, id) == YarnApplicationState.RUNNING);
        master.unregisterApplicationMaster(FinalApplicationStatus.SUCCEEDED, "", "");
        until(60, "finished", () -> state(client, id) == YarnApplicationState.FINISHED);
        for (ApplicationId d : done) {
            check(state(client, d) == YarnApplicationState.KILLED, d + " is " + state(client, d));
        }
        say("an application went on under the next resource manager, which knows of " + client.getApplications().size());
    }

    static ApplicationId submit(YarnClient client) throws Exception {
        ApplicationSubmissionContext c = client.createApplication().getApplicationSubmissionContext();
        c.setApplicationName("ox");
        c.setUnmanagedAM(true);
        c.setResource(Resource.newInstance(64, 1));
        c.setAMContainerSpec(Records.newRecord(ContainerLaunchContext.class));
        return client.submitApplication(c);
    }

    static YarnApplicationState state(YarnClient client, ApplicationId id) throws Exception {
        return client.getApplicationReport(id).getYarnApplicationState();
    }

    // ---- delegation tokens

    /** Two services that share their tokens: what one issues the other accepts, renews and cancels. */
    static void tokens() throws Exception {
        Configuration c = new Configuration(CONF);
        c.setBoolean("zk-dt-secret-manager.enable", true);
        c.set("zk-dt-secret-manager.zkConnectionString", CONF.get("hadoop.zk.address"));
        c.set("zk-dt-secret-manager.zkAuthType", "none");
        c.set("zk-dt-secret-manager.znodeWorkingPath", CONF.get("ha.zookeeper.parent-znode").substring(1) + "-tokens");
        c.setBoolean("zk-dt-secret-manager.token.watcher.enabled", true);
        DelegationTokenManager one = new DelegationTokenManager(c, new Text("ox")), two = new DelegationTokenManager(c, new Text("ox"));
        one.init();
        two.init();
        UserGroupInformation me = UserGroupInformation.getCurrentUser();
        for (int i = 0; i < 50; i++) {
            DelegationTokenManager from = i % 2 == 0 ? one : two, to = i % 2 == 0 ? two : one;
            Token<?> t = from.createToken(me, me.getShortUserName());
            verify(to, t);
            to.renewToken((Token) t, me.getShortUserName());
            to.cancelToken((Token) t, me.getShortUserName());
            until(20, "cancelled everywhere", () -> {
                try {
                    verify(from, t);
                    return false;
                } catch (java.io.IOException e) {
                    return true;
                }
            });
        }
        one.destroy();
        two.destroy();
        say("50 tokens issued, accepted, renewed and cancelled");
    }

    @SuppressWarnings({"unchecked", "rawtypes"})
    static void verify(DelegationTokenManager m, Token t) throws Exception {
        m.verifyToken(t);
    }

    // ---- shared

    static String state(String id) {
        try {
            HAServiceTarget t;
            if (id.startsWith("nn")) {
                t = new NNHAServiceTarget(CONF, "ox", id);
            } else {
                YarnConfiguration c = new YarnConfiguration(CONF);
                c.set(YarnConfiguration.RM_HA_ID, id);
                t = new RMHAServiceTarget(c);
            }
            return t.getProxy(CONF, 2000).getServiceStatus().getState().name();
        } catch (Exception e) {
            return "DOWN";
        }
    }

    static Set<String> states(String kind) {
        return new HashSet<>(List.of(state(kind + 1), state(kind + 2)));
    }

    static String active(String kind) {
        return state(kind + 1).equals("ACTIVE") ? kind + 1 : state(kind + 2).equals("ACTIVE") ? kind + 2 : null;
    }

    static void kill(String daemon) throws Exception {
        long pid = Long.parseLong(Files.readString(Paths.get(WORK, daemon + ".pid")).trim());
        check(ProcessHandle.of(pid).get().destroyForcibly(), "no kill");
        say("kill -9 of " + daemon);
    }
}
