package millrace.flink;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import org.apache.calcite.rel.RelFieldCollation;
import org.apache.calcite.rel.RelNode;
import org.apache.calcite.rel.core.Project;
import org.apache.calcite.rel.core.Sort;
import org.apache.calcite.rex.RexUtil;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.data.binary.BinaryRowData;
import org.apache.flink.table.operations.QueryOperation;
import org.apache.flink.table.planner.operations.PlannerQueryOperation;
import org.apache.flink.table.runtime.typeutils.RowDataSerializer;
import org.apache.flink.table.types.logical.RowType;
import org.apache.flink.types.RowKind;

/** The final result of a bounded query in streaming mode, where Flink emits unordered changes. */
final class FinalRows {
    private static final int MAX_ROWS = 1_000_000;

    final QueryOperation original;
    /** What Flink runs. Its first columns are those of the original, and the others are sort keys. */
    final QueryOperation query;

    private final RowType type;
    private final List<RelFieldCollation> order;

    FinalRows(QueryOperation original) {
        this.original = original;
        RelNode root = original instanceof PlannerQueryOperation planned ? planned.getCalciteTree() : null;
        if (root instanceof Project project
                && project.getInput() instanceof Sort
                && RexUtil.isIdentity(project.getProjects(), project.getRowType())) {
            root = project.getInput();
        }
        if (root instanceof Sort sort) {
            order = sort.getCollation().getFieldCollations();
            query = new PlannerQueryOperation(
                    sort.fetch == null && sort.offset == null ? sort.getInput() : sort, () -> "");
        } else {
            order = List.of();
            query = original;
        }
        type = (RowType) query.getResolvedSchema().toPhysicalRowDataType().getLogicalType();
    }

    Iterator<RowData> apply(Iterator<RowData> changes) {
        RowDataSerializer serializer = new RowDataSerializer(type);
        Map<BinaryRowData, Integer> counts = new LinkedHashMap<>();
        changes.forEachRemaining(change -> {
            boolean adds = change.getRowKind() == RowKind.INSERT || change.getRowKind() == RowKind.UPDATE_AFTER;
            BinaryRowData row = serializer.toBinaryRow(change).copy();
            row.setRowKind(RowKind.INSERT);
            counts.merge(row, adds ? 1 : -1, (count, delta) -> count + delta == 0 ? null : count + delta);
            if (counts.size() > MAX_ROWS) {
                throw new ValidationException(
                        "a bounded query with " + RandomCutForestFunction.NAME + " returns at most " + MAX_ROWS
                                + " rows; filter them, or write them to a topic with INSERT INTO");
            }
        });
        List<RowData> rows = new ArrayList<>();
        counts.forEach((row, count) -> rows.addAll(Collections.nCopies(count, row)));
        order.stream().map(this::comparator).reduce(Comparator::thenComparing).ifPresent(rows::sort);
        return rows.iterator();
    }

    @SuppressWarnings("unchecked")
    private Comparator<RowData> comparator(RelFieldCollation key) {
        RowData.FieldGetter getter =
                RowData.createFieldGetter(type.getTypeAt(key.getFieldIndex()), key.getFieldIndex());
        Comparator<Object> ascending = (left, right) -> ((Comparable<Object>) left).compareTo(right);
        Comparator<Object> values = key.getDirection().isDescending() ? ascending.reversed() : ascending;
        boolean nullsFirst = key.nullDirection == RelFieldCollation.NullDirection.FIRST;
        return Comparator.comparing(
                getter::getFieldOrNull, nullsFirst ? Comparator.nullsFirst(values) : Comparator.nullsLast(values));
    }
}
