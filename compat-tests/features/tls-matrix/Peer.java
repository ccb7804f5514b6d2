import ch.qos.logback.classic.Level;
import io.netty.buffer.ByteBufAllocator;
import io.netty.handler.ssl.JdkSslContext;
import java.io.*;
import java.net.*;
import java.security.*;
import java.security.cert.X509Certificate;
import java.util.*;
import java.util.concurrent.*;
import javax.net.ssl.*;
import org.apache.zookeeper.common.*;

/** Runs one command of matrix.py for each line of input, and answers with one line. */
public class Peer {
    static final char[] PASSWORD = "sesame".toCharArray();
    static final InetAddress HERE = InetAddress.getLoopbackAddress();
    static final int TIMEOUT_MS = 20_000;
    static final ExecutorService THREADS = Executors.newCachedThreadPool();

    public static void main(String[] arguments) throws Exception {
        ((ch.qos.logback.classic.Logger) org.slf4j.LoggerFactory.getLogger("ROOT")).setLevel(Level.OFF);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split("\t");
            System.out.println(words[0].equals("store") ? store(words[1], words[2], words[3], words[4]) : row(words));
        }
        System.exit(0);
    }

    /** Copies a key, and adds a trusted certificate, to a store in this format. */
    static String store(String format, String from, String trusted, String to) throws Exception {
        KeyStore source = KeyStore.getInstance(new File(from), PASSWORD);
        KeyStore store = format.equals("BC")
            ? KeyStore.getInstance("PKCS12", new org.bouncycastle.jce.provider.BouncyCastleProvider()) : KeyStore.getInstance(format);
        store.load(null, null);
        String alias = source.aliases().nextElement();
        store.setKeyEntry("key", source.getKey(alias, PASSWORD), PASSWORD, source.getCertificateChain(alias));
        try (InputStream certificate = new FileInputStream(trusted); OutputStream out = new FileOutputStream(to)) {
            store.setCertificateEntry("ca", java.security.cert.CertificateFactory.getInstance("X.509").generateCertificate(certificate));
            store.store(out, PASSWORD);
        }
        return "written";
    }

    /** `java` or `ours`, the peer's key store, the TLS version, then the server's settings or Oxkeeper's ports. */
    static String row(String[] words) throws Exception {
        SSLContext peer = SSLContext.getInstance(words[2]);
        peer.init(new KeyManager[] {X509Util.createKeyManager(words[1], "sesame", "PKCS12")}, new TrustManager[] {new Trusting()}, null);
        if (words[0].equals("ours")) {
            int secure = Integer.parseInt(words[3]), election = Integer.parseInt(words[4]), own = Integer.parseInt(words[5]);
            ByteArrayOutputStream greeting = new ByteArrayOutputStream();
            DataOutputStream out = new DataOutputStream(greeting);
            out.writeLong(-65536);
            out.writeLong(3);
            out.writeInt(11);
            out.writeBytes("127.0.0.1:1");
            try (ServerSocket listener = new ServerSocket(own, 5, HERE)) {
                return outcome(() -> ask(peer, secure, "ruok".getBytes())) + " " + outcome(() -> ask(peer, election, greeting.toByteArray()))
                    + " " + outcome(() -> receive(peer, listener));
            }
        }
        ZKConfig config = new ZKConfig();
        for (String setting : Arrays.copyOfRange(words, 3, words.length)) {
            config.setProperty("zookeeper." + setting.split("=")[0], setting.split("=")[1]);
        }
        return outcome(() -> served(peer, socket -> {
            JdkSslContext context = (JdkSslContext) new ClientX509Util().createNettySslContextForServer(config);
            SSLSocket secured = (SSLSocket) context.context().getSocketFactory().createSocket(socket, null, true);
            secured.setSSLParameters(context.newEngine(ByteBufAllocator.DEFAULT).getSSLParameters());
            return secured;
        })) + " " + outcome(() -> served(peer, socket -> new QuorumX509Util().createSSLContextAndOptions(config).createSSLSocket(socket, null)))
            + " " + outcome(() -> {
                try (ServerSocket listener = new ServerSocket(0, 5, HERE);
                     Socket socket = new QuorumX509Util().createSSLContextAndOptions(config).createSSLSocket()) {
                    Future<Boolean> received = THREADS.submit(() -> receive(peer, listener));
                    socket.connect(new InetSocketAddress("127.0.0.1", listener.getLocalPort()));
                    socket.getOutputStream().write(1);
                    return received.get();
                }
            });
    }

    static String outcome(Callable<Boolean> attempt) {
        try {
            return attempt.call() ? "accepted" : "refused";
        } catch (SocketTimeoutException silence) {
            return "timeout";
        } catch (Exception refusal) {
            return "refused";
        }
    }

    static boolean ask(SSLContext peer, int port, byte[] request) throws IOException {
        try (Socket socket = peer.getSocketFactory().createSocket(HERE, port)) {
            socket.setSoTimeout(TIMEOUT_MS);
            socket.getOutputStream().write(request);
            return socket.getInputStream().read() >= 0;
        }
    }

    static boolean receive(SSLContext peer, ServerSocket listener) throws IOException {
        listener.setSoTimeout(TIMEOUT_MS);
        try (SSLSocket socket = (SSLSocket) peer.getSocketFactory().createSocket(listener.accept(), null, true)) {
            socket.setSoTimeout(TIMEOUT_MS);
            socket.setNeedClientAuth(true);
            return socket.getInputStream().read() >= 0;
        }
    }

    interface Securing {
        Socket secure(Socket plain) throws Exception;
    }

    static boolean served(SSLContext peer, Securing server) throws IOException {
        try (ServerSocket listener = new ServerSocket(0, 5, HERE)) {
            THREADS.submit(() -> {
                try (Socket plain = listener.accept(); Socket socket = server.secure(plain)) {
                    socket.getOutputStream().write(socket.getInputStream().read());
                }
                return null;
            });
            return ask(peer, listener.getLocalPort(), new byte[] {1});
        }
    }

    /** The peer accepts every certificate: the decision is the server's. */
    static class Trusting extends X509ExtendedTrustManager {
        public void checkClientTrusted(X509Certificate[] chain, String type) {}
        public void checkClientTrusted(X509Certificate[] chain, String type, Socket socket) {}
        public void checkClientTrusted(X509Certificate[] chain, String type, SSLEngine engine) {}
        public void checkServerTrusted(X509Certificate[] chain, String type) {}
        public void checkServerTrusted(X509Certificate[] chain, String type, Socket socket) {}
        public void checkServerTrusted(X509Certificate[] chain, String type, SSLEngine engine) {}
        public X509Certificate[] getAcceptedIssuers() { return new X509Certificate[0]; }
    }
}
