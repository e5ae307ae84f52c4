import java.io.FileInputStream;
import java.net.Socket;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLHandshakeException;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;

/** The Java client of handshakes.py. */
public class Verify {
    public static void main(String[] args) throws Exception {
        for (int i = 1; i < args.length; i += 2) {
            System.out.println(verify(Integer.parseInt(args[0]), args[i], args[i + 1]));
        }
    }

    private static String verify(int port, String ca, String host) throws Exception {
        var factory = trusting(ca).getSocketFactory();
        try (var socket = (SSLSocket) factory.createSocket(new Socket("127.0.0.1", port), host, port, true)) {
            var parameters = socket.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            socket.setSSLParameters(parameters);

            socket.startHandshake();
            return "ok";
        } catch (SSLHandshakeException error) {
            return error.getMessage();
        }
    }

    private static SSLContext trusting(String ca) throws Exception {
        var store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        try (var file = new FileInputStream(ca)) {
            store.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(file));
        }

        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);

        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }
}
