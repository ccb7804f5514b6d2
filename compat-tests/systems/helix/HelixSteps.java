import java.util.*;
import org.apache.helix.*;
import org.apache.helix.controller.HelixControllerMain;
import org.apache.helix.manager.zk.ZKHelixAdmin;
import org.apache.helix.model.*;
import org.apache.helix.participant.statemachine.*;

/** Processes and steps of the Helix scenario: HelixSteps ZK CLUSTER WHAT [args]. */
public class HelixSteps extends Steps {
    static final int PARTITIONS = 24;

    /** A replica that does what it is told; Helix finds the transitions by their names. */
    @StateModelInfo(initialState = "OFFLINE", states = "{'OFFLINE','STANDBY','LEADER','DROPPED'}")
    public static class Replica extends StateModel {
        public void onBecomeStandbyFromOffline(Message m, NotificationContext c) {}
        public void onBecomeLeaderFromStandby(Message m, NotificationContext c) {}
        public void onBecomeStandbyFromLeader(Message m, NotificationContext c) {}
        public void onBecomeOfflineFromStandby(Message m, NotificationContext c) {}
        public void onBecomeDroppedFromOffline(Message m, NotificationContext c) {}
    }

    public static void main(String[] a) throws Exception {
        String zk = a[0], cluster = a[1];
        if (a[2].equals("controller")) {
            HelixControllerMain.startHelixController(zk, cluster, a[3], HelixControllerMain.STANDALONE);
            Thread.currentThread().join();
        }
        if (a[2].equals("participant")) {
            HelixManager m = HelixManagerFactory.getZKHelixManager(cluster, a[3], InstanceType.PARTICIPANT, zk);
            m.getStateMachineEngine().registerStateModelFactory("LeaderStandby", new StateModelFactory<Replica>() {
                @Override public Replica createNewStateModel(String resource, String partition) { return new Replica(); }
            });
            m.connect();
            Thread.currentThread().join();
        }
        HelixAdmin admin = new ZKHelixAdmin(zk);
        switch (a[2]) {
            case "create":
                admin.addCluster(cluster);
                admin.addStateModelDef(cluster, "LeaderStandby", LeaderStandbySMD.build());
                for (int i = 3; i < a.length; i++) admin.addInstance(cluster, new InstanceConfig(a[i]));
                break;
            case "add":
                admin.addResource(cluster, a[3], PARTITIONS, "LeaderStandby", "FULL_AUTO");
                admin.rebalance(cluster, a[3], 2);
                break;
            case "drop":
                admin.dropResource(cluster, a[3]);
                until(60, "the resource is gone", () -> admin.getResourceExternalView(cluster, a[3]) == null);
                break;
            // placed RESOURCE INSTANCE...: each partition has a leader and a standby there, and each instance has some
            case "placed": until(60, a[3] + " is placed", () -> placed(admin.getResourceExternalView(cluster, a[3]), a)); break;
            // led NAME: this controller leads
            case "led":
                HelixManager m = HelixManagerFactory.getZKHelixManager(cluster, "admin", InstanceType.ADMINISTRATOR, zk);
                m.connect();
                HelixDataAccessor d = m.getHelixDataAccessor();
                until(60, a[3] + " leads", () -> {
                    LiveInstance leader = d.getProperty(d.keyBuilder().controllerLeader());
                    return leader != null && leader.getInstanceName().equals(a[3]);
                });
                break;
            default: throw new IllegalArgumentException(a[2]);
        }
        System.exit(0);
    }

    static boolean placed(ExternalView view, String[] a) {
        if (view == null || view.getPartitionSet().size() != PARTITIONS) return false;
        Set<String> instances = new HashSet<>();
        for (String p : view.getPartitionSet()) {
            Map<String, String> states = view.getStateMap(p);
            List<String> s = new ArrayList<>(states.values());
            Collections.sort(s);
            if (!s.equals(Arrays.asList("LEADER", "STANDBY"))) return false;
            instances.addAll(states.keySet());
        }
        return instances.equals(Set.of(Arrays.copyOfRange(a, 4, a.length)));
    }
}
