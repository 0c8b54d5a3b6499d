import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.CountDownLatch;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;

/**
 * The client matrix's driver for ZooKeeper's own client and for Curator.
 * tests/deployment/originals/client_matrix/driver.rs defines the protocol.
 *
 * <p>Usage: JavaDriver zookeeper|curator ADDRESS [CERTIFICATES]
 */
public final class JavaDriver {
    private static final int SESSION_TIMEOUT_MS = 30_000;
    private static final byte[] CREDENTIALS = "alice:secret".getBytes(UTF_8);

    private interface Client {
        void put(String key, byte[] value) throws Exception;

        void get(String key) throws Exception;

        void watch(String key, Watcher watcher) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        boolean isSecure = arguments.length > 2;
        if (isSecure) {
            System.setProperty("zookeeper.client.secure", "true");
            System.setProperty("zookeeper.clientCnxnSocket", "org.apache.zookeeper.ClientCnxnSocketNetty");
            System.setProperty("zookeeper.ssl.keyStore.location", arguments[2] + "/client.pem");
            System.setProperty("zookeeper.ssl.trustStore.location", arguments[2] + "/ca.pem");
        }
        Client client = arguments[0].equals("curator") ? new Curator(arguments[1], isSecure) : new Plain(arguments[1], isSecure);
        System.out.println("ready");

        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "put" -> client.put(words[1], words[2].getBytes(UTF_8));
                case "get" -> client.get(words[1]);
                default -> client.watch(words[1], event -> {
                    if (event.getType() == Watcher.Event.EventType.NodeDataChanged) {
                        System.out.println("event " + event.getPath());
                    }
                });
            }
        }
        System.exit(0);
    }

    private static void respond(int code, String response, byte[] value) {
        String suffix = value == null ? "" : " " + new String(value, UTF_8);
        System.out.println(code == 0 ? response + suffix : "error " + Code.get(code));
    }

    private static final class Plain implements Client {
        private final ZooKeeper client;

        Plain(String address, boolean isSecure) throws Exception {
            CountDownLatch connected = new CountDownLatch(1);
            client = new ZooKeeper(address, SESSION_TIMEOUT_MS, event -> connected.countDown());
            if (isSecure) {
                client.addAuthInfo("digest", CREDENTIALS);
            }
            connected.await();
        }

        @Override
        public void put(String key, byte[] value) {
            client.setData(key, value, -1, (code, path, context, stat) -> respond(code, "put " + key, null), null);
        }

        @Override
        public void get(String key) {
            client.getData(key, false, (code, path, context, value, stat) -> respond(code, "get " + key, value), null);
        }

        @Override
        public void watch(String key, Watcher watcher) {
            client.getData(key, watcher, (code, path, context, value, stat) -> respond(code, "watch " + key, null), null);
        }
    }

    private static final class Curator implements Client {
        private final CuratorFramework client;

        Curator(String address, boolean isSecure) throws Exception {
            CuratorFrameworkFactory.Builder builder = CuratorFrameworkFactory.builder().connectString(address);
            builder.sessionTimeoutMs(SESSION_TIMEOUT_MS).retryPolicy(new RetryNTimes(0, 0));
            client = (isSecure ? builder.authorization("digest", CREDENTIALS) : builder).build();
            client.start();
            client.blockUntilConnected();
        }

        @Override
        public void put(String key, byte[] value) throws Exception {
            client.setData().inBackground((from, done) -> respond(done.getResultCode(), "put " + key, null)).forPath(key, value);
        }

        @Override
        public void get(String key) throws Exception {
            client.getData()
                    .inBackground((from, done) -> respond(done.getResultCode(), "get " + key, done.getData()))
                    .forPath(key);
        }

        @Override
        public void watch(String key, Watcher watcher) throws Exception {
            client.getData()
                    .usingWatcher(watcher)
                    .inBackground((from, done) -> respond(done.getResultCode(), "watch " + key, null))
                    .forPath(key);
        }
    }
}
