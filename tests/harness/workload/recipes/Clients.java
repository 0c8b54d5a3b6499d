import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.ExponentialBackoffRetry;

/**
 * The Curator clients of the fault harness. recipes.rs describes the commands and the output.
 *
 * Each server has the holder of one LeaderLatch and the rival for another, which know only this server. The herd knows all
 * servers. It runs here, because 250 kazoo clients would starve each other of Python's interpreter lock.
 */
public class Clients {
    private static final int ANY_SERVER = -1;
    private static final int HERD_SIZE = 250;
    private static final int PIPELINE_DEPTH = 400;
    private static final int LARGE_VALUE_BYTES = 100_000;
    private static final long TIMEOUT_MICROSECONDS = 60_000_000;

    private static final Queue<String> records = new ConcurrentLinkedQueue<>();
    private static String[] servers;

    public static void main(String[] arguments) {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "off");
        servers = arguments;
        try {
            Round round = null;
            for (Scanner input = new Scanner(System.in); input.hasNextLine(); System.out.println("ok")) {
                String[] words = input.nextLine().split(" ");
                switch (words[0]) {
                    case "start" -> round = new Round(words[1], words[2], Integer.parseInt(words[3]));
                    case "pipeline" -> round.pipeline.send();
                    default -> round.finish();
                }
            }
        } catch (Exception error) {
            error.printStackTrace();
        }
        System.exit(1);
    }

    private static long now() {
        return System.nanoTime() / 1000;
    }

    private static boolean await(Callable<Boolean> condition) throws InterruptedException {
        for (long deadline = now() + TIMEOUT_MICROSECONDS; now() < deadline; Thread.sleep(100)) {
            try {
                if (condition.call()) {
                    return true;
                }
            } catch (Exception error) {
                // The client is not connected yet.
            }
        }
        return false;
    }

    private static void require(String what, Callable<Boolean> condition) throws InterruptedException {
        if (!await(condition)) {
            throw new IllegalStateException("timed out waiting for " + what);
        }
    }

    private static class Round {
        final List<Contender> holders = new ArrayList<>();
        final List<Contender> rivals = new ArrayList<>();
        final List<Watcher> herd = new ArrayList<>();
        final Pipeline pipeline;

        Round(String number, String load, int focus) throws Exception {
            if (load.equals("Herd")) {
                setHerdNode("before");
                while (herd.size() < HERD_SIZE) {
                    Watcher watcher = new Watcher();
                    require("the herd", () -> watcher.has("before"));
                    herd.add(watcher);
                }
            }
            for (int server = 0; server < 3; server++) {
                String path = "/latches/" + number + "-" + server;
                Contender holder = new Contender("holder", server, path);
                require("the holder", holder.latch::hasLeadership);
                Contender rival = new Contender("rival", (server + 1) % 3, path);
                require("the rival", () -> rival.latch.getParticipants().size() == 2);
                holders.add(holder);
                rivals.add(rival);
            }
            pipeline = load.equals("Pipelines") ? new Pipeline(focus) : null;
        }

        void finish() throws Exception {
            for (int server = 0; server < 3; server++) {
                Contender holder = holders.get(server);
                Contender rival = rivals.get(server);
                holder.check();
                boolean isRivalIntact = rival.check();
                holder.close();
                if (isRivalIntact && !await(rival.latch::hasLeadership)) {
                    rival.harm("NoRecovery");
                }
                rival.close();
            }
            if (pipeline != null) {
                pipeline.check();
                pipeline.close();
            }
            if (!herd.isEmpty()) {
                finishHerd();
            }
            while (!records.isEmpty()) {
                System.out.println(records.remove());
            }
        }

        void finishHerd() throws Exception {
            setHerdNode("after");
            await(() -> herd.stream().allMatch(watcher -> watcher.has("after")));
            for (Watcher watcher : herd) {
                if (watcher.hasExpired || !watcher.has("after")) {
                    watcher.harm(watcher.hasExpired ? "Expiry" : "EndedWatch");
                }
            }
            // Closing a client takes at least 100 ms.
            List<Thread> threads = herd.stream().map(watcher -> new Thread(watcher.curator::close)).toList();
            threads.forEach(Thread::start);
            for (Thread thread : threads) {
                thread.join();
            }
        }

        void setHerdNode(String value) throws Exception {
            Client client = new Client("writer", ANY_SERVER);
            require("the herd's node", () -> client.curator.create().orSetData().forPath("/herd", value.getBytes()) != null);
            client.close();
        }
    }

    private static class Client {
        final String name;
        final int server;
        final CuratorFramework curator;
        volatile boolean hasExpired;

        Client(String name, int server) {
            this.name = name;
            this.server = server;
            String hosts = server == ANY_SERVER ? String.join(",", servers) : servers[server];
            // The retry policy is the one in Curator's guide.
            curator = CuratorFrameworkFactory.builder().connectString(hosts).ensembleTracker(false)
                .sessionTimeoutMs(10_000).connectionTimeoutMs(10_000).retryPolicy(new ExponentialBackoffRetry(1000, 3)).build();
            curator.getConnectionStateListenable().addListener((source, state) -> hasExpired |= state == ConnectionState.LOST);
            curator.start();
        }

        boolean hasRecovered() throws Exception {
            return curator.checkExists().forPath("/") != null;
        }

        /** Records the harm to this client, and returns whether there is none. */
        boolean check() throws InterruptedException {
            boolean hasRecovered = await(this::hasRecovered);
            if (!hasRecovered || hasExpired) {
                harm(hasRecovered ? "Expiry" : "NoRecovery");
            }
            return hasRecovered && !hasExpired;
        }

        void harm(String outcome) {
            records.add("harm " + outcome + " " + (server == ANY_SERVER ? "any" : server) + " Curator " + name);
        }

        void close() throws Exception {
            curator.close();
        }
    }

    private static class Contender extends Client implements LeaderLatchListener {
        final String path;
        final LeaderLatch latch;
        long since;

        Contender(String name, int server, String path) throws Exception {
            super(name, server);
            this.path = path;
            latch = new LeaderLatch(curator, path);
            latch.addListener(this);
            latch.start();
        }

        @Override
        public synchronized void isLeader() {
            since = now();
        }

        @Override
        public synchronized void notLeader() {
            if (since != 0) {
                records.add("hold " + path + " " + since + " " + now());
            }
            since = 0;
        }

        @Override
        void close() throws Exception {
            latch.removeListener(this);
            notLeader();
            latch.close();
            super.close();
        }
    }

    private static class Watcher extends Client {
        final CuratorCache cache = CuratorCache.build(curator, "/herd", CuratorCache.Options.SINGLE_NODE_CACHE);

        Watcher() {
            super("herd", ANY_SERVER);
            cache.start();
        }

        boolean has(String value) {
            return cache.get("/herd").filter(node -> value.equals(new String(node.getData()))).isPresent();
        }
    }

    /** Requests a large node many times without waiting. */
    private static class Pipeline extends Client {
        final AtomicInteger pending = new AtomicInteger();

        Pipeline(int server) throws Exception {
            super("pipeline", server);
            require("the large node", () -> curator.create().orSetData().forPath("/large", new byte[LARGE_VALUE_BYTES]) != null);
        }

        void send() throws Exception {
            pending.set(PIPELINE_DEPTH);
            for (int request = 0; request < PIPELINE_DEPTH; request++) {
                curator.getData().inBackground((source, event) -> pending.decrementAndGet()).forPath("/large");
            }
        }

        @Override
        boolean hasRecovered() throws Exception {
            return pending.get() == 0 && super.hasRecovered();
        }
    }
}
