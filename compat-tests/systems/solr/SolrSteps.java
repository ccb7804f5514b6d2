import static org.apache.solr.client.solrj.request.CollectionAdminRequest.*;

import java.util.*;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.apache.solr.client.solrj.SolrQuery;
import org.apache.solr.client.solrj.impl.CloudHttp2SolrClient;
import org.apache.solr.client.solrj.request.schema.SchemaRequest;
import org.apache.solr.client.solrj.response.QueryResponse;
import org.apache.solr.common.SolrInputDocument;
import org.apache.solr.common.cloud.*;
import org.apache.solr.embedded.*;

/** Steps of the Solr scenario: SolrSteps ZK CHROOT STEP [args]; "SolrSteps node HOME PORT" is a Solr server. */
public class SolrSteps extends Steps {
    static final String C = "ox", ALIAS = "ox-alias";
    static CloudHttp2SolrClient solr;
    static ZkStateReader state;

    public static void main(String[] a) throws Exception {
        if (a[0].equals("node")) {
            new JettySolrRunner(a[1], JettyConfig.builder().setContext("/solr").setPort(Integer.parseInt(a[2])).build()).start();
            return;
        }
        Thread.setDefaultUncaughtExceptionHandler((t, e) -> {
            e.printStackTrace();
            check(false, e.toString());
        });
        solr = new CloudHttp2SolrClient.Builder(List.of(a[0].split(",")), Optional.of(a[1]))
                .withZkClientTimeout(6, TimeUnit.SECONDS).withZkConnectTimeout(20, TimeUnit.SECONDS).build();
        solr.connect(60, TimeUnit.SECONDS);
        state = ZkStateReader.from(solr);
        switch (a[2]) {
            case "up": healthy(Integer.parseInt(a[3])); break;
            case "administer": administer(); break;
            case "overseer": System.out.println("overseer " + overseer()); break;
            case "after":   // after LIVE_NODES DOCUMENTS [OLD_OVERSEER]: nothing is lost, everything works again
                if (a.length > 5) {
                    until(90, "another overseer", () -> !overseer().equals(a[5]));
                    say("the overseer is " + overseer());
                }
                healthy(Integer.parseInt(a[3]));
                int documents = Integer.parseInt(a[4]);
                until(60, documents + " documents", () -> count(ALIAS) == documents);
                add(documents, documents + 100);
                createCollection("ox-new", C, 1, 2).setPerReplicaState(true).process(solr);   // many small znodes in transactions
                deleteCollection("ox-new").process(solr);
                say("100 documents more, a collection made and deleted");
                break;
            case "drop":
                deleteAlias(ALIAS).process(solr);
                deleteCollection(C).process(solr);
                until(20, "nothing left", () -> state.getZkClient().getChildren("/collections", null, true).isEmpty()
                        && state.getAliases().getCollectionAliasMap().isEmpty());
                say("alias and collection deleted");
                break;
            default: throw new IllegalArgumentException(a[2]);
        }
        System.exit(0);
    }

    static void administer() throws Exception {
        createCollection(C, C, 2, 2).process(solr);
        healthy(3);
        createAlias(ALIAS, C).process(solr);
        setAliasProperty(ALIAS).addProperty("colour", "blue").process(solr);
        until(20, "the alias", () -> "blue".equals(state.getAliases().getCollectionAliasProperties(ALIAS).get("colour")));
        check(state.getZkClient().getACL("/collections/" + C + "/state.json", null, true).stream().noneMatch(x -> x.getId().getScheme().equals("world")),
                "the collection's state is open to the world");
        add(0, 500);
        say("collection, alias, 500 documents");
        new SchemaRequest.AddField(Map.of("name", "size", "type", "plong")).process(solr, C);   // all replicas hear of it by watches
        setClusterProperty("ext.ox", "1").process(solr);
        setCollectionProperty(C, "ox", "2").process(solr);
        until(20, "properties", () -> "1".equals(state.getClusterProperty("ext.ox", "")) && "2".equals(state.getCollectionProperties(C).get("ox")));
        reloadCollection(C).process(solr);
        say("schema, properties, reload");
        splitShard(C).setShardName("shard1").process(solr);
        until(60, "the split", () -> state.getCollection(C).getActiveSlices().size() == 3);
        healthy(3);
        addReplicaToShard(C, "shard2").process(solr);
        healthy(3);
        Replica away = state.getCollection(C).getSlice("shard2").getReplicas(r -> !r.isLeader()).get(0);
        deleteReplica(C, "shard2", away.getName()).process(solr);
        deleteShard(C, "shard1").process(solr);
        healthy(3);
        check(count(ALIAS) == 500, "documents: " + count(ALIAS));
        say("shard split, replica added and removed");
    }

    static String overseer() throws Exception {
        return (String) getOverseerStatus().process(solr).getResponse().get("leader");
    }

    /** As many nodes as that live, and every replica on them is active, with one leader in each shard. */
    static void healthy(int nodes) throws Exception {
        until(120, nodes + " nodes with active replicas", () -> {
            Set<String> live = state.getClusterState().getLiveNodes();
            if (live.size() != nodes) return false;
            for (String name : state.getClusterState().getCollectionNames()) {
                state.forceUpdateCollection(name);
                for (Slice s : state.getCollection(name).getActiveSlices()) {
                    if (s.getLeader() == null || !live.contains(s.getLeader().getNodeName())) return false;
                    for (Replica r : s) {
                        if (live.contains(r.getNodeName()) && r.getState() != Replica.State.ACTIVE) return false;
                    }
                }
            }
            return true;
        });
    }

    static void add(int from, int to) throws Exception {
        List<SolrInputDocument> l = new ArrayList<>();
        for (int i = from; i < to; i++) l.add(new SolrInputDocument("id", "doc" + i));
        solr.add(ALIAS, l);
        solr.commit(ALIAS);
        check(count(ALIAS) == to, "documents: " + count(ALIAS) + ", not " + to);
    }

    static long count(String where) throws Exception {
        QueryResponse r = solr.query(where, new SolrQuery("*:*").setRows(0));
        return r.getResults().getNumFound();
    }
}
