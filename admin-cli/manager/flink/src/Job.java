package millrace.flink;

import java.io.Serializable;
import java.util.List;
import java.util.Map;

/**
 * What to run. `analytics/runner.rs` writes it as JSON.
 *
 * @param sql the statements, or null if `jar` is set
 * @param kafka Kafka client settings
 * @param registry null without a schema registry
 * @param flink Flink settings; `rest.address` selects an existing cluster
 * @param managedSettings prefixes of the Flink settings that SET must not change
 * @param shippedJars what an existing cluster lacks to run SQL
 * @param extraJars further connectors, formats and functions for SQL
 * @param references the file of JSON lines for each reference table
 * @param directory where an application keeps its state
 * @param stateUrl where its checkpoints and savepoints are instead, or null
 * @param snapshot the savepoint that an application without a checkpoint starts from, or null
 * @param transactionalId the prefix of an application's transactional IDs
 */
record Job(
        Mode mode,
        String sql,
        String jar,
        List<String> arguments,
        boolean bounded,
        Map<String, String> kafka,
        Registry registry,
        Map<String, String> flink,
        List<String> managedSettings,
        List<String> shippedJars,
        List<String> extraJars,
        Map<String, String> references,
        String directory,
        String stateUrl,
        String snapshot,
        String transactionalId) {

    Job {
        // A run that release 0.2.0 prepared has none.
        extraJars = extraJars == null ? List.of() : extraJars;
    }

    /** The process that decodes records with a schema id, and its client settings. */
    record Registry(List<String> command, Map<String, String> settings) implements Serializable {
        /** The generated one would print the credentials. */
        @Override
        public String toString() {
            return "schema registry";
        }
    }

    enum Mode {
        /** Checks only the syntax. */
        PARSE,
        /** Plans each statement, and runs no job. */
        DRY_RUN,
        /** Prints rows as arrays of text. */
        TABLE,
        /** Prints rows as JSON objects. */
        JSON,
        /** Runs one job with checkpoints. */
        APPLICATION
    }
}
