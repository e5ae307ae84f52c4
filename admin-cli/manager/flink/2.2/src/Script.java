package millrace.flink;

import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.CompletableFuture;
import org.apache.calcite.config.Lex;
import org.apache.calcite.sql.SqlNode;
import org.apache.calcite.sql.parser.SqlParser;
import org.apache.flink.api.common.RuntimeExecutionMode;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ExecutionOptions;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.sql.parser.ddl.SqlCreateTableAs;
import org.apache.flink.sql.parser.impl.FlinkSqlParserImpl;
import org.apache.flink.sql.parser.validate.FlinkSqlConformance;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.ResultKind;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.api.bridge.java.StreamTableEnvironment;
import org.apache.flink.table.api.internal.TableEnvironmentImpl;
import org.apache.flink.table.api.internal.TableResultInternal;
import org.apache.flink.table.operations.CreateTableASOperation;
import org.apache.flink.table.operations.ExplainOperation;
import org.apache.flink.table.operations.ModifyOperation;
import org.apache.flink.table.operations.Operation;
import org.apache.flink.table.operations.QueryOperation;
import org.apache.flink.table.operations.StatementSetOperation;
import org.apache.flink.table.operations.command.AddJarOperation;
import org.apache.flink.table.operations.command.SetOperation;
import org.apache.flink.table.planner.calcite.FlinkPlannerImpl;
import org.apache.flink.table.planner.delegation.PlannerBase;
import org.apache.flink.table.planner.operations.SqlNodeToOperationConversion;

/** Runs SQL statements in order. Unbounded INSERTs never end, so consecutive ones start together as one job. */
final class Script {
    private static final String VIEW = "`$query`";
    private static final int MAX_IDENTIFIER_CHARS = 256;

    private final Job job;
    private final Cluster cluster;
    /** Null for an application. */
    private final Results results;

    private final List<SqlNode> statements;
    private final TableEnvironmentImpl tables;
    private final TopicTableFactory factory;
    private final List<ModifyOperation> inserts = new ArrayList<>();

    Script(Job job, Cluster cluster, Results results) throws Exception {
        this.job = job;
        this.cluster = cluster;
        this.results = results;
        statements = parse(job.sql());
        // Flink has no batch implementation of process table functions.
        boolean batch = job.bounded() && !usesForest(job.sql());
        Configuration settings = new Configuration(cluster.settings);
        settings.set(
                ExecutionOptions.RUNTIME_MODE, batch ? RuntimeExecutionMode.BATCH : RuntimeExecutionMode.STREAMING);
        tables = (TableEnvironmentImpl) StreamTableEnvironment.create(
                new StreamExecutionEnvironment(cluster, settings, Script.class.getClassLoader()),
                EnvironmentSettings.newInstance().withConfiguration(settings).build());
        job.extraJars().forEach(jar -> tables.executeInternal(new AddJarOperation(jar)));

        Topics topics = new Topics(job.kafka(), job.registry());
        ClassLoader loader = ((PlannerBase) tables.getPlanner()).getFlinkContext().getClassLoader();
        factory = new TopicTableFactory(job, topics, loader);
        tables.registerCatalog(TopicCatalog.NAME, new TopicCatalog(job, topics, factory));
        tables.useCatalog(TopicCatalog.NAME);
        tables.createTemporarySystemFunction(RandomCutForestFunction.NAME, RandomCutForestFunction.class);
    }

    /** Parses the script as a whole, so that positions refer to it and a syntax error prevents all statements. */
    static List<SqlNode> parse(String sql) throws Exception {
        SqlParser.Config dialect = SqlParser.config()
                .withParserFactory(FlinkSqlParserImpl.FACTORY)
                .withConformance(FlinkSqlConformance.DEFAULT)
                .withLex(Lex.JAVA)
                .withIdentifierMaxLength(MAX_IDENTIFIER_CHARS);
        return SqlParser.create(sql, dialect).parseStmtList().getList();
    }

    /** An application's job continues after this returns. */
    void run() throws Exception {
        SqlNode lastInsert = null;
        for (SqlNode statement : statements) {
            int before = inserts.size();
            try {
                run(
                        statement instanceof SqlCreateTableAs create && usesForest(job.sql())
                                ? convertThroughView(create)
                                : convert(statement));
            } catch (RuntimeException error) {
                throw new Failure.InStatement(statement, error);
            }
            lastInsert = inserts.size() > before ? statement : lastInsert;
        }
        startInserts(inserts.size() == 1 ? lastInsert : null);
        if (results != null) {
            awaitJobs();
        }
    }

    private static boolean usesForest(String sql) {
        return sql.toUpperCase(Locale.ROOT).contains(RandomCutForestFunction.NAME);
    }

    private Operation convert(SqlNode statement) {
        FlinkPlannerImpl planner = ((PlannerBase) tables.getPlanner()).createFlinkPlanner();
        return SqlNodeToOperationConversion.convert(planner, tables.getCatalogManager(), statement)
                .orElseThrow(() -> new ValidationException("this statement is not supported"));
    }

    /** Flink validates the query of this statement twice, and fails the second time on a function's PARTITION BY. */
    private Operation convertThroughView(SqlCreateTableAs create) throws Exception {
        tables.createTemporaryView(VIEW, tables.createTable((QueryOperation) convert(create.getAsQuery())));
        try {
            return convert(new SqlCreateTableAs(
                    create.getParserPosition(),
                    create.getTableName(),
                    create.getColumnList(),
                    create.getTableConstraints(),
                    create.getPropertyList(),
                    create.getDistribution(),
                    create.getPartitionKeyList(),
                    create.getWatermark().orElse(null),
                    create.getComment().orElse(null),
                    parse("SELECT * FROM " + VIEW).get(0),
                    create.isTemporary(),
                    create.isIfNotExists()));
        } finally {
            tables.dropTemporaryView(VIEW);
        }
    }

    private void run(Operation operation) throws Exception {
        if (operation instanceof SetOperation set && set.getKey().isPresent()) {
            String key = set.getKey().get();
            if (job.managedSettings().stream().anyMatch(key::startsWith)) {
                throw new ValidationException("the manager sets " + key + "; remove this statement");
            }
            tables.getConfig().set(key, set.getValue().orElseThrow());
        } else if (operation instanceof CreateTableASOperation create) {
            tables.executeInternal(create.getCreateTableOperation());
            insert(List.of(create.toSinkModifyOperation(tables.getCatalogManager())));
        } else if (operation instanceof StatementSetOperation set) {
            insert(set.getOperations());
        } else if (operation instanceof ModifyOperation insert) {
            insert(List.of(insert));
        } else if (operation instanceof QueryOperation query) {
            select(query);
        } else if (operation instanceof ExplainOperation && results != null) {
            results.printPlan(tables.executeInternal(operation).collect().next().getFieldAs(0));
        } else {
            TableResultInternal result = tables.executeInternal(operation);
            if (results != null && result.getResultKind() == ResultKind.SUCCESS_WITH_CONTENT) {
                results.print(result);
            }
        }
    }

    private void select(QueryOperation query) throws Exception {
        if (results == null) {
            throw new ValidationException("an application cannot print a query; write it to a table with INSERT INTO");
        }
        startInserts(null);
        int started = cluster.jobs.size();
        if (job.mode() == Job.Mode.DRY_RUN) {
            results.printPlan(tables.explainInternal(List.of(query)));
        } else if (job.bounded()
                && tables.getConfig().get(ExecutionOptions.RUNTIME_MODE) == RuntimeExecutionMode.STREAMING) {
            results.printFinal(new FinalRows(query), tables);
        } else if (job.bounded() || started == 0) {
            results.print(tables.executeInternal(query));
        } else {
            List<JobClient> insertJobs = List.copyOf(cluster.jobs);
            awaitOrFailure(printInBackground(tables.executeInternal(query)), insertJobs);
        }
        // Reading a result cancels its job when the last row has arrived.
        cluster.jobs.subList(started, cluster.jobs.size()).clear();
    }

    private CompletableFuture<Void> printInBackground(TableResultInternal result) {
        CompletableFuture<Void> printed = new CompletableFuture<>();
        Runnable print = () -> {
            try {
                results.print(result);
                printed.complete(null);
            } catch (Throwable error) {
                printed.completeExceptionally(error);
            }
        };

        new Thread(print, "results").start();
        return printed;
    }

    private void insert(List<ModifyOperation> operations) throws Exception {
        inserts.addAll(operations);
        if (job.bounded()) {
            startInserts(null);
            awaitJobs();
        }
    }

    /** Errors in planning get the position of `statement`, if there is one. */
    private void startInserts(SqlNode statement) throws Exception {
        if (inserts.isEmpty()) {
            return;
        }
        try {
            if (job.mode() == Job.Mode.DRY_RUN) {
                results.printPlan(tables.explainInternal(List.copyOf(inserts)));
            } else {
                factory.prepareSinks(inserts);
                tables.executeInternal(inserts);
            }
        } catch (RuntimeException error) {
            throw statement == null ? error : new Failure.InStatement(statement, error);
        }
        inserts.clear();
    }

    private void awaitJobs() throws Exception {
        var ends = cluster.jobs.stream().map(JobClient::getJobExecutionResult).toArray(CompletableFuture<?>[]::new);
        awaitOrFailure(CompletableFuture.allOf(ends), cluster.jobs);
    }

    /** Throws as soon as one of the jobs fails, because `end` may never come. */
    private static void awaitOrFailure(CompletableFuture<Void> end, List<JobClient> jobs) throws Exception {
        for (JobClient running : jobs) {
            running.getJobExecutionResult().whenComplete((result, error) -> {
                if (error != null) {
                    end.completeExceptionally(error);
                }
            });
        }
        end.get();
    }
}
