import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.retry.RetryForever;

/**
 * Usage: ElectionCheck idle|busy ADDRESS...
 *
 * Runs a LeaderLatch contender at each server. For each line of input, waits until the latch has a holder, and prints how often
 * each client was suspended since the last line. Exits if the latch ever has two holders.
 */
public class ElectionCheck {
    private record Contender(CuratorFramework client, LeaderLatch latch, AtomicInteger suspensions) {}

    private static final List<Contender> contenders = new ArrayList<>();

    public static void main(String[] arguments) throws Exception {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "error");
        for (String address : List.of(arguments).subList(1, arguments.length)) {
            CuratorFramework client = CuratorFrameworkFactory.builder().connectString(address).ensembleTracker(false)
                .sessionTimeoutMs(30_000).retryPolicy(new RetryForever(50)).build();
            Contender contender = new Contender(client, new LeaderLatch(client, "/latch"), new AtomicInteger());
            client.getConnectionStateListenable().addListener((source, state) -> {
                if (!state.isConnected()) {
                    contender.suspensions.incrementAndGet();
                }
            });
            client.start();
            contender.latch.start();
            contenders.add(contender);
            if (arguments[0].equals("busy")) {
                repeat(() -> client.setData().forPath("/"));
            }
        }
        repeat(() -> {
            // A single pass can straddle a change of the holder.
            if (holders() > 1 && holders() > 1) {
                throw new IllegalStateException("the latch has two holders");
            }
            Thread.sleep(1);
        });
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); input.nextLine()) {
            // A reconnected latch replaces its node in the background, in several steps.
            for (int settled = 0; settled < 10; ) {
                for (Contender contender : contenders) {
                    contender.client.setData().forPath("/");
                }
                boolean isComplete = holders() == 1 && contenders.get(0).client.getChildren().forPath("/latch").size() >= contenders.size();
                settled = isComplete ? settled + 1 : 0;
            }
            System.out.println(contenders.stream().map(it -> "" + it.suspensions.getAndSet(0)).collect(Collectors.joining(" ")));
        }
        System.exit(0);
    }

    private static long holders() {
        return contenders.stream().filter(contender -> contender.latch.hasLeadership()).count();
    }

    private interface Action {
        void run() throws Exception;
    }

    private static void repeat(Action action) {
        new Thread(() -> {
            try {
                while (true) {
                    action.run();
                }
            } catch (Exception error) {
                error.printStackTrace();
                System.exit(1);
            }
        }).start();
    }
}
