import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.Scanner;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryNTimes;

/**
 * Usage: Writers WRITERS SERVER...
 *
 * The commands are described in ../elections.rs. Each writer stays with one server, and checks that every write raises the version
 * of its node by exactly one. It writes under a lock of its own, which a duplicated lock node would block.
 */
public class Writers {
    private static final Queue<String> problems = new ConcurrentLinkedQueue<>();
    private static volatile int excused = -1;

    private static class Writer extends Thread {
        private final int server;
        private final String path;
        private final CuratorFramework client;
        volatile long succeededSince = System.nanoTime();

        Writer(int number, List<String> servers) {
            server = number % servers.size();
            path = "/Curator-" + number;
            client = CuratorFrameworkFactory.builder().connectString(servers.get(server)).ensembleTracker(false)
                .sessionTimeoutMs(30_000).retryPolicy(new RetryNTimes(0, 0)).build();
            client.getConnectionStateListenable().addListener((source, state) -> {
                if (!state.isConnected()) {
                    report(state);
                }
            });
            client.start();
        }

        private void report(Object problem) {
            if (server != excused) {
                problems.add(path + " at server " + server + ": " + problem);
            }
        }

        @Override
        public void run() {
            int version = -1;
            for (int attempt = 0; ; ) {
                try {
                    Thread.sleep(ThreadLocalRandom.current().nextInt(400));
                    long started = System.nanoTime();
                    if (version < 0 && client.checkExists().forPath(path) == null) {
                        client.create().forPath(path);
                    }
                    InterProcessMutex lock = new InterProcessMutex(client, path + "/" + attempt);
                    lock.acquire();
                    int previous = version;
                    version = client.setData().forPath(path).getVersion();
                    lock.release();
                    if (previous >= 0 && version != previous + 1) {
                        problems.add(path + ": the version moved from " + previous + " to " + version);
                    }
                    succeededSince = started;
                } catch (Exception error) {
                    // The lock's node may be left behind.
                    attempt++;
                    version = -1;
                    report(error);
                }
            }
        }
    }

    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "off");
        List<Writer> writers = new ArrayList<>();
        for (int number = 0; number < Integer.parseInt(arguments[0]); number++) {
            writers.add(new Writer(number, List.of(arguments).subList(1, arguments.length)));
        }
        writers.forEach(Thread::start);
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); System.out.println("ok")) {
            String[] command = input.nextLine().split(" ");
            if (command[0].equals("excuse")) {
                excused = Integer.parseInt(command[1]);
                continue;
            }
            long now = System.nanoTime();
            while (problems.isEmpty() && writers.stream().anyMatch(writer -> writer.succeededSince - now < 0)) {
                Thread.sleep(50);
            }
            excused = -1;
            while (!problems.isEmpty()) {
                System.out.println(problems.poll());
            }
        }
        System.exit(0);
    }
}
