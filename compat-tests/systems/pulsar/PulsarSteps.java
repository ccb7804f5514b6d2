import java.util.*;
import java.util.concurrent.*;
import org.apache.pulsar.client.admin.PulsarAdmin;
import org.apache.pulsar.client.api.*;
import org.apache.pulsar.common.policies.data.*;
import org.apache.zookeeper.ZooKeeper;

/** Steps of the Pulsar scenario: PulsarSteps ZK HTTP_URL PULSAR_URL STEP [args]. */
public class PulsarSteps extends Steps {
    static final String TOPIC = "persistent://ox/ns/numbers";
    static PulsarAdmin admin;
    static PulsarClient client;

    public static void main(String[] a) throws Exception {
        admin = PulsarAdmin.builder().serviceHttpUrl(a[1]).requestTimeout(20, TimeUnit.SECONDS).build();
        client = PulsarClient.builder().serviceUrl(a[2]).operationTimeout(60, TimeUnit.SECONDS).build();
        switch (a[3]) {
            case "up":   // up BROKERS BOOKIES: as many have registered themselves, and a broker leads
                ZooKeeper zk = new ZooKeeper(a[0], 10000, e -> {});
                until(100, a[4] + " brokers, " + a[5] + " bookies", () -> zk.getChildren("/loadbalance/brokers", false).size() == Integer.parseInt(a[4])
                        && zk.getChildren("/ledgers/available", false).stream().filter(b -> !b.equals("readonly")).count() == Integer.parseInt(a[5])
                        && zk.exists("/loadbalance/leader", false) != null);
                System.out.println("leader " + new String(zk.getData("/loadbalance/leader", false, null)));
                break;
            case "fill": fill(); break;
            case "more":   // more FROM TO: new messages, and all of them from the first on
                produce(Integer.parseInt(a[4]), Integer.parseInt(a[5]));
                read(Integer.parseInt(a[5]));
                break;
            default: throw new IllegalArgumentException(a[3]);
        }
        System.exit(0);
    }

    static void fill() throws Exception {
        admin.tenants().createTenant("ox", TenantInfo.builder().allowedClusters(Set.of("ox")).build());
        admin.namespaces().createNamespace("ox/ns", 8);
        admin.namespaces().setRetention("ox/ns", new RetentionPolicies(-1, -1));
        admin.namespaces().setNamespaceMessageTTL("ox/ns", 3600);
        admin.topics().createPartitionedTopic(TOPIC, 4);
        produce(0, 2000);
        read(2000);
        admin.topics().updatePartitionedTopic(TOPIC, 6);
        for (int i = 0; i < 30; i++) {
            admin.topics().createNonPartitionedTopic("persistent://ox/ns/t" + i);
        }
        until(20, "30 topics and 6 partitions", () -> admin.topics().getList("ox/ns").size() == 36);
        for (int i = 0; i < 30; i++) {
            admin.topics().delete("persistent://ox/ns/t" + i);
        }
        until(20, "topics deleted", () -> admin.topics().getList("ox/ns").size() == 6);
        say("topics made and deleted");
        try (Producer<Item> p = client.newProducer(Schema.JSON(Item.class)).topic("ox/ns/items").create()) {
            p.send(new Item());
        }
        check(admin.schemas().getSchemaInfo("ox/ns/items").getSchemaDefinition().contains("price"), "the schema");
        admin.namespaces().splitNamespaceBundle("ox/ns", "0x00000000_0x20000000", true, null);
        check(admin.namespaces().getBundles("ox/ns").getNumBundles() == 9, "bundles after the split");
        say("schema, bundle split");
    }

    public static class Item {
        public String name = "x";
        public int price = 3;
    }

    static void produce(int from, int to) throws Exception {
        try (Producer<Integer> p = client.newProducer(Schema.INT32).topic(TOPIC).sendTimeout(60, TimeUnit.SECONDS).create()) {
            List<CompletableFuture<MessageId>> sent = new ArrayList<>();
            for (int i = from; i < to; i++) {
                sent.add(p.sendAsync(i));
            }
            for (CompletableFuture<MessageId> f : sent) {
                f.get(90, TimeUnit.SECONDS);
            }
        }
        say("produced " + (to - from));
    }

    /** All numbers below `count` are there, read through a new subscription, which is removed again. */
    static void read(int count) throws Exception {
        Set<Integer> seen = new HashSet<>();
        try (Consumer<Integer> c = client.newConsumer(Schema.INT32).topic(TOPIC).subscriptionName("all-" + count)
                .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest).subscribe()) {
            while (seen.size() < count) {
                Message<Integer> m = c.receive(60, TimeUnit.SECONDS);
                check(m != null, "only " + seen.size() + " of " + count + " messages");
                seen.add(m.getValue());
                c.acknowledge(m);
            }
            c.unsubscribe();
        }
        check(Collections.max(seen) == count - 1, "the numbers");
        say("read " + count);
    }
}
