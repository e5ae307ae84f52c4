package millrace.flink;

import com.amazon.randomcutforest.RandomCutForest;
import java.time.Duration;
import java.util.ArrayList;
import java.util.EnumSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.IntStream;
import org.apache.flink.table.api.DataTypes;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.api.dataview.MapView;
import org.apache.flink.table.catalog.DataTypeFactory;
import org.apache.flink.table.functions.ProcessTableFunction;
import org.apache.flink.table.functions.TableSemantics;
import org.apache.flink.table.types.DataType;
import org.apache.flink.table.types.inference.CallContext;
import org.apache.flink.table.types.inference.StateTypeStrategy;
import org.apache.flink.table.types.inference.StaticArgument;
import org.apache.flink.table.types.inference.StaticArgumentTrait;
import org.apache.flink.table.types.inference.TypeInference;
import org.apache.flink.table.types.inference.TypeStrategies;
import org.apache.flink.table.types.logical.LogicalTypeFamily;
import org.apache.flink.types.ColumnList;
import org.apache.flink.types.Row;

/** Adds ANOMALY_SCORE to each row, with one forest per partition key. The parameters follow Kinesis Data Analytics. */
public final class RandomCutForestFunction extends ProcessTableFunction<Row> {
    static final String NAME = "RANDOM_CUT_FOREST";
    private static final long serialVersionUID = 1;
    private static final String TABLE = "data";
    /** A fixed seed makes the scores reproducible. */
    private static final long SEED = 0;

    private record Parameter(String name, int byDefault, int min, int max) {
        int check(Integer given) {
            if (given != null && (given < min || given > max)) {
                throw new ValidationException(
                        name + " of " + NAME + " is " + given + ", and must be from " + min + " to " + max);
            }
            return given == null ? byDefault : given;
        }
    }

    private static final Parameter TREES = new Parameter("number_of_trees", 100, 1, 1000);
    private static final Parameter SAMPLE = new Parameter("sub_sample_size", 256, 10, 1000);
    private static final Parameter DECAY = new Parameter("time_decay", 100_000, 1, Integer.MAX_VALUE);
    private static final Parameter SHINGLE = new Parameter("shingle_size", 1, 1, 256);
    private static final List<Parameter> PARAMETERS = List.of(TREES, SAMPLE, DECAY, SHINGLE);

    private transient int[] scored;

    @Override
    public TypeInference getTypeInference(DataTypeFactory types) {
        List<StaticArgument> arguments = new ArrayList<>();
        arguments.add(StaticArgument.table(
                TABLE,
                Row.class,
                false,
                EnumSet.of(
                        StaticArgumentTrait.SET_SEMANTIC_TABLE,
                        StaticArgumentTrait.OPTIONAL_PARTITION_BY,
                        StaticArgumentTrait.PASS_COLUMNS_THROUGH)));
        PARAMETERS.forEach(parameter -> arguments.add(StaticArgument.scalar(parameter.name(), DataTypes.INT(), true)));
        arguments.add(StaticArgument.scalar("score_columns", DataTypes.DESCRIPTOR(), true));
        // Flink serializes other kinds of state after every row to detect changes. A view is serialized at checkpoints.
        DataType state = MapView.newMapViewDataType(
                DataTypes.INT(), DataTypes.RAW(RandomCutForest.class, new ForestSerializer()));
        // Zero disables expiry, whose cleanup would copy the forest for every row.
        StateTypeStrategy forest = StateTypeStrategy.of(TypeStrategies.explicit(state), Duration.ZERO);
        return TypeInference.newBuilder()
                .staticArguments(arguments)
                .stateTypeStrategies(new LinkedHashMap<>(Map.of("forest", forest)))
                .outputTypeStrategy(call -> {
                    validate(call);
                    return Optional.of(DataTypes.ROW(DataTypes.FIELD("ANOMALY_SCORE", DataTypes.DOUBLE())));
                })
                .build();
    }

    private static void validate(CallContext call) {
        for (int at = 0; at < PARAMETERS.size(); at++) {
            PARAMETERS.get(at).check(literal(call, at + 1, Integer.class));
        }
        ColumnList chosen = literal(call, PARAMETERS.size() + 1, ColumnList.class);
        call.getTableSemantics(0).ifPresent(table -> scoredColumns(table, chosen));
    }

    private static <T> T literal(CallContext call, int position, Class<T> type) {
        return call.isArgumentNull(position)
                ? null
                : call.getArgumentValue(position, type).orElse(null);
    }

    /** The chosen columns, or else all numeric ones outside the partition key. */
    private static int[] scoredColumns(TableSemantics table, ColumnList chosen) {
        List<String> names = DataType.getFieldNames(table.dataType());
        List<DataType> types = DataType.getFieldDataTypes(table.dataType());
        List<Integer> numeric = IntStream.range(0, names.size())
                .filter(column -> types.get(column).getLogicalType().is(LogicalTypeFamily.NUMERIC))
                .filter(column -> IntStream.of(table.partitionByColumns()).noneMatch(key -> key == column))
                .boxed()
                .toList();
        List<Integer> columns = chosen == null
                ? numeric
                : chosen.getNames().stream().map(names::indexOf).toList();
        if (columns.isEmpty() || !numeric.containsAll(columns)) {
            throw new ValidationException(NAME + " scores numeric columns outside PARTITION BY, and this table has "
                    + (numeric.isEmpty()
                            ? "none"
                            : "only " + numeric.stream().map(names::get).toList()));
        }
        return columns.stream().mapToInt(Integer::intValue).toArray();
    }

    public void eval(
            Context context,
            MapView<Integer, RandomCutForest> state,
            Row row,
            Integer trees,
            Integer sample,
            Integer decay,
            Integer shingle,
            ColumnList chosen)
            throws Exception {
        if (scored == null) {
            scored = scoredColumns(context.tableSemanticsFor(TABLE), chosen);
        }
        float[] point = new float[scored.length];
        for (int at = 0; at < point.length; at++) {
            point[at] = row.getField(scored[at]) instanceof Number number ? number.floatValue() : Float.NaN;
            if (!Float.isFinite(point[at])) {
                collect(Row.of((Object) null));
                return;
            }
        }
        RandomCutForest forest = state.get(0);
        int dimensions = point.length * SHINGLE.check(shingle);
        // A forest from a snapshot may have been built for other parameters.
        if (forest == null
                || forest.getDimensions() != dimensions
                || forest.getShingleSize() != SHINGLE.check(shingle)
                || forest.getNumberOfTrees() != TREES.check(trees)
                || forest.getSampleSize() != SAMPLE.check(sample)
                || forest.getTimeDecay() != 1.0 / DECAY.check(decay)) {
            forest = RandomCutForest.builder()
                    .dimensions(dimensions)
                    .shingleSize(SHINGLE.check(shingle))
                    .internalShinglingEnabled(true)
                    .numberOfTrees(TREES.check(trees))
                    .sampleSize(SAMPLE.check(sample))
                    .outputAfter(SAMPLE.check(sample))
                    .timeDecay(1.0 / DECAY.check(decay))
                    .randomSeed(SEED)
                    .build();
        }
        double score = forest.getAnomalyScore(point);
        forest.update(point);
        state.put(0, forest);
        collect(Row.of(score));
    }
}
