import java.util.List;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.runtime.execution.SuppressRestartsException;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/** A Flink job that counts a sequence, and fails permanently if a recovery skips or repeats a record. */
public class SequenceJob implements MapFunction<Long, Long>, CheckpointedFunction {
    private transient ListState<Long> state;
    private long count;

    public static void main(String[] arguments) throws Exception {
        StreamExecutionEnvironment environment = StreamExecutionEnvironment.getExecutionEnvironment();
        environment.fromSequence(0, Integer.MAX_VALUE).map(new SequenceJob()).sinkTo(new DiscardingSink<>());
        environment.execute();
    }

    @Override
    public Long map(Long record) throws InterruptedException {
        if (record != count) {
            throw new SuppressRestartsException(new IllegalStateException("expected record " + count + ", got " + record));
        }
        // Limit the rate to save CPU time.
        Thread.sleep(20);
        return count++;
    }

    @Override
    public void snapshotState(FunctionSnapshotContext context) throws Exception {
        state.update(List.of(count));
    }

    @Override
    public void initializeState(FunctionInitializationContext context) throws Exception {
        state = context.getOperatorStateStore().getListState(new ListStateDescriptor<>("count", Long.class));
        for (long restored : state.get()) {
            count = restored;
        }
    }
}
