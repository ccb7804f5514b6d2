import java.util.*;
import java.util.concurrent.TimeUnit;
import org.apache.storm.*;
import org.apache.storm.generated.*;
import org.apache.storm.testing.*;
import org.apache.storm.topology.TopologyBuilder;
import org.apache.storm.tuple.Fields;
import org.apache.storm.utils.*;

/** Steps of the Storm scenario: StormSteps STEP [args]; storm.yaml is on the class path. */
public class StormSteps extends Steps {
    static Map<String, Object> conf = Utils.readStormConfig();

    public static void main(String[] a) throws Exception {
        switch (a[0]) {
            case "up":   // up LEADERS_AND_STANDBYS SUPERVISORS
                until(90, "cluster", () -> {
                    ClusterSummary s = nimbus(Nimbus.Iface::getClusterInfo);
                    return s.get_nimbuses_size() == Integer.parseInt(a[1]) && s.get_supervisors_size() == Integer.parseInt(a[2]);
                });
                break;
            case "submit":
                submit(a[1]);
                runs(a[1]);
                break;
            case "after":   // after OLD_TOPOLOGY NEW_TOPOLOGY [PORT_OF_NEW_LEADER]
                if (a.length > 3) until(90, "another leader", () -> nimbus(Nimbus.Iface::getLeader).get_port() == Integer.parseInt(a[3]));
                runs(a[1]);
                submit(a[2]);
                runs(a[2]);
                kill(a[1]);
                break;
            case "drop": kill(a[1]); break;
            default: throw new IllegalArgumentException(a[0]);
        }
        System.out.println("leader " + nimbus(Nimbus.Iface::getLeader).get_port());
        System.exit(0);
    }

    static void submit(String name) throws Exception {
        TopologyBuilder b = new TopologyBuilder();
        b.setSpout("words", new TestWordSpout(), 1);
        b.setBolt("count", new TestWordCounter(), 1).fieldsGrouping("words", new Fields("word"));
        until(60, "submission of " + name, () -> {
            if (!alive(name)) {
                StormSubmitter.submitTopology(name, new HashMap<>(Map.of("topology.stats.sample.rate", 1.0)), b.createTopology());
            }
            return true;
        });
        say(name + " submitted");
    }

    /** Its bolt counts, now. */
    static void runs(String name) throws Exception {
        long[] first = {-1};
        until(90, name + " runs", () -> {
            long n = executed(name);
            if (first[0] < 0 && n > 0) first[0] = n;
            return first[0] > 0 && n > first[0];
        });
        say(name + " runs");
    }

    static boolean alive(String name) throws Exception {
        return nimbus(Nimbus.Iface::getClusterInfo).get_topologies().stream().anyMatch(t -> t.get_name().equals(name));
    }

    static long executed(String name) throws Exception {
        long n = 0;
        for (ExecutorSummary e : nimbus(c -> c.getTopologyInfoByName(name)).get_executors()) {
            if (!e.get_component_id().equals("count") || e.get_stats() == null) continue;
            for (long x : e.get_stats().get_specific().get_bolt().get_executed().get(":all-time").values()) n += x;
        }
        return n;
    }

    static void kill(String name) throws Exception {
        KillOptions now = new KillOptions();
        now.set_wait_secs(0);
        nimbus(c -> { c.killTopologyWithOpts(name, now); return 0; });
        until(60, name + " is gone", () -> !alive(name));
        say(name + " killed");
    }

    interface Call<T> {
        T on(Nimbus.Iface c) throws Exception;
    }

    static <T> T nimbus(Call<T> call) throws Exception {
        try (NimbusClient c = NimbusClient.Builder.withConf(conf).build()) {
            return call.on(c.getClient());
        }
    }
}
