import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.JobStatus;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.executiongraph.AccessExecutionGraph;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/** FlinkFlow SERVERS DIRECTORY END: a streaming job with ZooKeeper high availability, until the file END exists. */
public class FlinkFlow extends Steps {
    public static void main(String[] args) throws Exception {
        Configuration configuration = new Configuration();
        configuration.setString("high-availability.type", "zookeeper");
        configuration.setString("high-availability.zookeeper.quorum", args[0]);
        configuration.setString("high-availability.storageDir", "file://" + args[1] + "/ha");
        configuration.setString("execution.checkpointing.dir", "file://" + args[1] + "/checkpoints");
        configuration.setString("execution.checkpointing.interval", "1 s");
        configuration.setString("io.tmp.dirs", args[1]);
        for (String component : new String[] {"jobmanager", "taskmanager"}) {
            configuration.setString(component + ".bind-host", "127.0.0.1");
        }
        configuration.setString("rest.bind-address", "127.0.0.1");
        configuration.setString("rest.bind-port", "0");
        MiniCluster cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(configuration).build());
        cluster.start();

        StreamExecutionEnvironment job = new StreamExecutionEnvironment(configuration);
        job.setParallelism(1).fromSequence(0, Long.MAX_VALUE - 1).map(FlinkFlow::slowly).sinkTo(new DiscardingSink<>());
        JobID id = cluster.submitJob(job.getStreamGraph().getJobGraph()).get().getJobID();
        until(120, "the first checkpoint", () -> checkpoints(cluster.getExecutionGraph(id).get()) > 0);
        AccessExecutionGraph first = cluster.getExecutionGraph(id).get();
        Files.createFile(Path.of(args[2] + ".flows"));
        while (!Files.exists(Path.of(args[2]))) {
            Thread.sleep(200);
        }

        long atEnd = checkpoints(cluster.getExecutionGraph(id).get());
        until(30, "one more checkpoint", () -> checkpoints(cluster.getExecutionGraph(id).get()) > atEnd);
        AccessExecutionGraph graph = cluster.getExecutionGraph(id).get();
        check(graph.getState() == JobStatus.RUNNING, "the job is " + graph.getState());
        check(graph.getStatusTimestamp(JobStatus.RUNNING) == first.getStatusTimestamp(JobStatus.RUNNING), "the job was restarted");
        // Checkpoints that are due before the tasks run count as failed.
        check(failed(graph) == failed(first), (failed(graph) - failed(first)) + " checkpoints failed");
        say("the job was never restarted, and completed " + checkpoints(graph) + " checkpoints");
        Runtime.getRuntime().halt(0);
    }

    private static long slowly(long value) throws InterruptedException {
        Thread.sleep(20);
        return value;
    }

    private static long failed(AccessExecutionGraph graph) {
        return graph.getCheckpointStatsSnapshot().getCounts().getNumberOfFailedCheckpoints();
    }

    private static long checkpoints(AccessExecutionGraph graph) {
        return graph.getCheckpointStatsSnapshot().getCounts().getNumberOfCompletedCheckpoints();
    }
}
