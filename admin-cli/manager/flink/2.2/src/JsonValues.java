package millrace.flink;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.json.JsonReadFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectReader;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.BooleanNode;
import com.fasterxml.jackson.databind.node.JsonNodeType;
import com.fasterxml.jackson.databind.node.NullNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.node.TextNode;
import com.fasterxml.jackson.databind.node.ValueNode;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.DateTimeException;
import java.time.LocalDateTime;
import java.time.ZoneOffset;
import java.time.format.DateTimeFormatter;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.flink.table.types.logical.ArrayType;
import org.apache.flink.table.types.logical.DecimalType;
import org.apache.flink.table.types.logical.LogicalType;
import org.apache.flink.table.types.logical.LogicalTypeFamily;
import org.apache.flink.table.types.logical.LogicalTypeRoot;
import org.apache.flink.table.types.logical.MapType;
import org.apache.flink.table.types.logical.RowType;
import org.apache.flink.table.types.logical.utils.LogicalTypeChecks;

/** Parses JSON records, and prepares their values for the columns that Flink's decoders fill. */
final class JsonValues {
    /** A double holds every whole number up to this one. */
    private static final double MAX_EXACT = 0x1p53;

    private static final int DATE_CHARS = "2026-01-31".length();

    /** Protobuf's JSON has 64-bit integers as text. */
    private static final Pattern WHOLE_NUMBER = Pattern.compile("0|-?[1-9][0-9]*");

    private static final Pattern FRACTION = Pattern.compile("\\.(\\d*[1-9])");

    private static final Pattern WITH_OFFSET = Pattern.compile("(.{10})([T ])([\\d:.]+)([+-][\\d:]+)");

    /** Accepts what Flink's decoders accept. */
    private static final ObjectReader READER = Json.MAPPER.reader().with(JsonReadFeature.ALLOW_UNESCAPED_CONTROL_CHARS);

    private JsonValues() {}

    private interface Test {
        boolean matches(JsonNode value, LogicalType type);
    }

    /** `column` is the path from the row, such as `user.age`. */
    record Found(String column, JsonNode value, LogicalType type) {
        String describe(String verb) {
            return "the column %s %s %s, which cannot hold %s".formatted(column, verb, type.asSummaryString(), value);
        }
    }

    /**
     * The top-level values of a record.
     *
     * @param error why the rest of the record is not JSON, or null if `values` is all of it
     */
    record Documents(List<JsonNode> values, IOException error) {}

    static Documents parse(byte[] record) {
        List<JsonNode> values = new ArrayList<>();
        try (JsonParser parser = READER.createParser(record, 0, lengthWithoutTerminator(record))) {
            while (parser.nextToken() != null) {
                values.add(read(parser));
            }
            return new Documents(values, null);
        } catch (IOException notJson) {
            return new Documents(values, notJson);
        }
    }

    /** Programs in C send the NUL that ends their string. UTF-16 has NULs between its characters too. */
    private static int lengthWithoutTerminator(byte[] record) {
        int firstNul = 0;
        while (firstNul < record.length && record[firstNul] != 0) {
            firstNul++;
        }

        for (int index = firstNul; index < record.length; index++) {
            if (record[index] != 0) {
                return record.length;
            }
        }
        return firstNul;
    }

    /** The parser limits the depth, and throws if the input ends inside a value. */
    private static JsonNode read(JsonParser parser) throws IOException {
        JsonToken token = parser.currentToken();
        if (token == JsonToken.START_OBJECT) {
            ObjectNode members = Json.MAPPER.createObjectNode();
            while (parser.nextToken() != JsonToken.END_OBJECT) {
                String name = parser.currentName();
                parser.nextToken();
                members.set(name, read(parser));
            }
            return members;
        } else if (token == JsonToken.START_ARRAY) {
            ArrayNode items = Json.MAPPER.createArrayNode();
            while (parser.nextToken() != JsonToken.END_ARRAY) {
                items.add(read(parser));
            }
            return items;
        } else if (token.isNumeric()) {
            return new ExactNumber(parser.getText(), token);
        } else if (token.isBoolean()) {
            return BooleanNode.valueOf(parser.getBooleanValue());
        }
        return token == JsonToken.VALUE_NULL ? NullNode.instance : TextNode.valueOf(parser.getText());
    }

    /** The first value that Flink would change, without an error, to fit its column. Null if there is none. */
    static Found firstAltered(JsonNode document, LogicalType row) {
        return find(document, row, (value, type) -> switch (type.getTypeRoot()) {
            case BOOLEAN -> !value.isBoolean();
            case INTEGER, BIGINT -> value.isTextual()
                    ? !WHOLE_NUMBER.matcher(value.asText()).matches()
                    : value.isFloatingPointNumber()
                            && (value.doubleValue() % 1 != 0 || Math.abs(value.doubleValue()) >= MAX_EXACT);
            case DOUBLE -> value.isTextual() ? !isDouble(value.asText()) : value.isIntegralNumber() && !isExact(value);
            case DECIMAL -> value.isNumber() && !fits(value, (DecimalType) type);
            case TIMESTAMP_WITH_LOCAL_TIME_ZONE, TIMESTAMP_WITHOUT_TIME_ZONE -> fractionDigits(value.asText())
                    > LogicalTypeChecks.getPrecision(type);
            default -> false;
        });
    }

    /** Whether the number can be printed as this text, as NaN can. */
    private static boolean isDouble(String text) {
        try {
            double number = Double.parseDouble(text);
            return text.equals(Double.toString(number))
                    || (Double.isFinite(number)
                            && text.equals(BigDecimal.valueOf(number).stripTrailingZeros().toPlainString()));
        } catch (NumberFormatException notNumber) {
            return false;
        }
    }

    private static boolean fits(JsonNode number, DecimalType type) {
        BigDecimal shortest;
        try {
            shortest = number.decimalValue().stripTrailingZeros();
        } catch (NumberFormatException | ArithmeticException exponentOverflow) {
            return false;
        }

        long wholeDigits = shortest.signum() == 0 ? 0 : (long) shortest.precision() - shortest.scale();
        return shortest.scale() <= type.getScale() && wholeDigits <= type.getPrecision() - type.getScale();
    }

    private static int fractionDigits(String time) {
        Matcher fraction = FRACTION.matcher(time);
        return fraction.find() ? fraction.group(1).length() : 0;
    }

    private static boolean isExact(JsonNode integer) {
        double converted = integer.doubleValue();
        return Double.isFinite(converted) && new BigDecimal(converted).compareTo(integer.decimalValue()) == 0;
    }

    /** The first value that {@link #normalize} would make null. Null if there is none. */
    static Found firstUnreadable(JsonNode document, LogicalType row) {
        return find(document, row, JsonValues::isUnreadable);
    }

    /** Flink's streaming decoder stops inside such a value, and takes the rest of it for the next columns. */
    private static boolean isUnreadable(JsonNode value, LogicalType type) {
        return switch (type.getTypeRoot()) {
            case CHAR, VARCHAR, VARIANT -> false;
            case ARRAY -> !value.isArray();
            case ROW, MAP -> !value.isObject();
            case MULTISET -> !value.isObject()
                    || value.properties().stream().anyMatch(it -> it.getValue().isContainerNode());
            case BINARY, VARBINARY -> !isBase64(value);
            default -> value.isContainerNode();
        };
    }

    private static boolean isBase64(JsonNode value) {
        try {
            return value.binaryValue() != null;
        } catch (IOException notBase64) {
            return false;
        }
    }

    /**
     * Rewrites, in place, the values that Flink would misread. Unreadable ones become null, those of STRING columns
     * become text, because Flink would round their numbers, and timestamps with an offset become UTC.
     */
    static JsonNode normalize(JsonNode value, LogicalType type) {
        if (value.isNull() || isUnreadable(value, type)) {
            return NullNode.instance;
        } else if (type.is(LogicalTypeFamily.CHARACTER_STRING)) {
            return TextNode.valueOf(value.isContainerNode() ? value.toString() : value.asText());
        } else if (value.isTextual() && type.is(LogicalTypeRoot.TIMESTAMP_WITH_LOCAL_TIME_ZONE)) {
            return TextNode.valueOf(inUtc(value.asText()));
        }

        if (value instanceof ArrayNode items && type instanceof ArrayType array) {
            for (int index = 0; index < items.size(); index++) {
                items.set(index, normalize(items.get(index), array.getElementType()));
            }
        } else if (value instanceof ObjectNode entries && type instanceof MapType map) {
            entries.properties().forEach(it -> it.setValue(normalize(it.getValue(), map.getValueType())));
        } else if (value instanceof ObjectNode members && type instanceof RowType row) {
            for (RowType.RowField field : row.getFields()) {
                if (members.has(field.getName())) {
                    members.set(field.getName(), normalize(members.get(field.getName()), field.getType()));
                }
            }
        }
        return value;
    }

    /** Flink reads no offset but `Z`. */
    private static String inUtc(String time) {
        Matcher parts = WITH_OFFSET.matcher(time);
        if (!parts.matches()) {
            return time;
        }

        try {
            var utc = LocalDateTime.parse(parts.group(1) + "T" + parts.group(3))
                    .atOffset(ZoneOffset.of(parts.group(4)))
                    .withOffsetSameInstant(ZoneOffset.UTC);
            return utc.toLocalDate() + parts.group(2) + DateTimeFormatter.ISO_OFFSET_TIME.format(utc);
        } catch (DateTimeException reportedByFlink) {
            return time;
        }
    }

    /** For each BYTES column, the names of the fields that lead to it from `path`. */
    static List<List<String>> binaryPaths(LogicalType type, List<String> path) {
        List<List<String>> found = new ArrayList<>();
        if (type.is(LogicalTypeRoot.VARBINARY)) {
            found.add(path);
        } else if (type instanceof RowType row) {
            for (RowType.RowField field : row.getFields()) {
                List<String> inner = new ArrayList<>(path);
                inner.add(field.getName());
                found.addAll(binaryPaths(field.getType(), inner));
            }
        } else {
            type.getChildren().forEach(child -> found.addAll(binaryPaths(child, path)));
        }
        return found;
    }

    /** Whether a timestamp column has a `T` between its date and its time. */
    static boolean hasIsoTimestamp(JsonNode document, LogicalType row) {
        Test isIso = (value, type) ->
                type.is(LogicalTypeFamily.TIMESTAMP) && value.asText().startsWith("T", DATE_CHARS);
        return find(document, row, isIso) != null;
    }

    private static Found findInAll(Iterable<JsonNode> values, LogicalType type, Test test) {
        for (JsonNode value : values) {
            Found found = find(value, type, test);
            if (found != null) {
                return found;
            }
        }
        return null;
    }

    private static Found find(JsonNode value, LogicalType type, Test test) {
        if (value == null || value.isNull()) {
            return null;
        } else if (test.matches(value, type)) {
            return new Found("", value, type);
        } else if (value.isArray() && type instanceof ArrayType array) {
            return findInAll(value, array.getElementType(), test);
        } else if (value.isObject() && type instanceof MapType map) {
            return findInAll(value, map.getValueType(), test);
        }
        return type instanceof RowType row ? findInFields(value, row, test) : null;
    }

    private static Found findInFields(JsonNode object, RowType row, Test test) {
        for (RowType.RowField field : row.getFields()) {
            Found found = find(object.get(field.getName()), field.getType(), test);
            if (found != null) {
                String column = found.column().isEmpty() ? field.getName() : field.getName() + "." + found.column();
                return new Found(column, found.value(), found.type());
            }
        }
        return null;
    }

    /** Keeps the text of a number. Jackson's own nodes would change `1.10`, `12E3` or `-0.0`. */
    private static final class ExactNumber extends ValueNode {
        private static final long serialVersionUID = 1;
        private final String text;
        private final JsonToken token;

        ExactNumber(String text, JsonToken token) {
            this.text = text;
            this.token = token;
        }

        @Override
        public JsonNodeType getNodeType() {
            return JsonNodeType.NUMBER;
        }

        @Override
        public JsonToken asToken() {
            return token;
        }

        @Override
        public String asText() {
            return text;
        }

        @Override
        public boolean isIntegralNumber() {
            return token == JsonToken.VALUE_NUMBER_INT;
        }

        @Override
        public boolean isFloatingPointNumber() {
            return !isIntegralNumber();
        }

        @Override
        public boolean canConvertToLong() {
            return isIntegralNumber() && new BigInteger(text).bitLength() < Long.SIZE;
        }

        @Override
        public double doubleValue() {
            return Double.parseDouble(text);
        }

        @Override
        public BigDecimal decimalValue() {
            return new BigDecimal(text);
        }

        @Override
        public void serialize(JsonGenerator output, SerializerProvider provider) throws IOException {
            output.writeNumber(text);
        }

        @Override
        public boolean equals(Object other) {
            return other instanceof ExactNumber number && text.equals(number.text);
        }

        @Override
        public int hashCode() {
            return text.hashCode();
        }
    }
}
