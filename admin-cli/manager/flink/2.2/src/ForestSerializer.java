package millrace.flink;

import com.amazon.randomcutforest.RandomCutForest;
import com.amazon.randomcutforest.state.RandomCutForestMapper;
import com.amazon.randomcutforest.state.RandomCutForestState;
import java.io.IOException;
import org.apache.flink.api.common.typeutils.SimpleTypeSerializerSnapshot;
import org.apache.flink.api.common.typeutils.TypeSerializerSnapshot;
import org.apache.flink.api.common.typeutils.base.TypeSerializerSingleton;
import org.apache.flink.api.common.typeutils.base.array.BytePrimitiveArraySerializer;
import org.apache.flink.core.memory.DataInputView;
import org.apache.flink.core.memory.DataOutputView;

/** Stores a forest as a length and the JSON form of the library's versioned state. */
public final class ForestSerializer extends TypeSerializerSingleton<RandomCutForest> {
    private static final long serialVersionUID = 1;
    private static final BytePrimitiveArraySerializer BYTES = BytePrimitiveArraySerializer.INSTANCE;

    private static RandomCutForestState state(RandomCutForest forest) {
        RandomCutForestMapper mapper = new RandomCutForestMapper();
        mapper.setSaveExecutorContextEnabled(true);
        mapper.setSaveTreeStateEnabled(true);
        // This compacts the forest, and a task copies the forest while a checkpoint thread serializes it.
        synchronized (forest) {
            return mapper.toState(forest);
        }
    }

    @Override
    public void serialize(RandomCutForest forest, DataOutputView target) throws IOException {
        BYTES.serialize(Json.MAPPER.writeValueAsBytes(state(forest)), target);
    }

    @Override
    public RandomCutForest deserialize(DataInputView source) throws IOException {
        return new RandomCutForestMapper()
                .toModel(Json.MAPPER.readValue(BYTES.deserialize(source), RandomCutForestState.class));
    }

    @Override
    public RandomCutForest deserialize(RandomCutForest reuse, DataInputView source) throws IOException {
        return deserialize(source);
    }

    @Override
    public RandomCutForest copy(RandomCutForest forest) {
        return new RandomCutForestMapper().toModel(state(forest));
    }

    @Override
    public RandomCutForest copy(RandomCutForest forest, RandomCutForest reuse) {
        return copy(forest);
    }

    @Override
    public void copy(DataInputView source, DataOutputView target) throws IOException {
        BYTES.copy(source, target);
    }

    @Override
    public boolean isImmutableType() {
        return false;
    }

    @Override
    public RandomCutForest createInstance() {
        return null;
    }

    @Override
    public int getLength() {
        return -1;
    }

    @Override
    public TypeSerializerSnapshot<RandomCutForest> snapshotConfiguration() {
        return new Snapshot();
    }

    /** Snapshots hold the name of this class. */
    public static final class Snapshot extends SimpleTypeSerializerSnapshot<RandomCutForest> {
        public Snapshot() {
            super(ForestSerializer::new);
        }
    }
}
