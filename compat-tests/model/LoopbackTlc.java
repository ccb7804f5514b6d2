import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.rmi.server.RMISocketFactory;

/** Runs TLC. Even a local run opens an RMI port, which would otherwise listen on all interfaces. */
public class LoopbackTlc extends RMISocketFactory {
    @Override
    public ServerSocket createServerSocket(int port) throws IOException {
        return new ServerSocket(port, 1, InetAddress.getLoopbackAddress());
    }

    @Override
    public Socket createSocket(String host, int port) throws IOException {
        return new Socket(InetAddress.getLoopbackAddress(), port);
    }

    public static void main(String[] arguments) throws Exception {
        RMISocketFactory.setSocketFactory(new LoopbackTlc());
        tlc2.TLC.main(arguments);
    }
}
