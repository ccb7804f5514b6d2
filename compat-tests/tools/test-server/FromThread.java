import java.util.concurrent.FutureTask;

/** Starts a test server from a thread, prints the address after that thread has ended, and waits for standard input. */
class FromThread {
    public static void main(String[] arguments) throws Exception {
        var command = new ProcessBuilder("oxkeeper", "test-server").redirectError(ProcessBuilder.Redirect.INHERIT);
        var address = new FutureTask<>(() -> command.start().inputReader().readLine());
        var thread = new Thread(address);
        thread.start();
        thread.join();
        System.out.println(address.get());
        System.in.read();
    }
}
