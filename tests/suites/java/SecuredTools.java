import java.util.List;

/** What an administrator does with Kafka's tools on a broker that asks who he is, by `--command-config`. */
final class SecuredTools {
    private static final String CONFIGS = "org.apache.kafka.tools.ConfigCommand", ACLS = "org.apache.kafka.tools.AclCommand";
    private static final String ADMIN = System.getenv("DIR") + "/admin.properties";
    private static final String NOTHING = "\\A\\s*\\z";
    private final String address;

    SecuredTools(String address) {
        this.address = address;
    }

    private void tool(String name, String pattern, String type, Object... args) {
        Object[] login = {"--bootstrap-server", address, "--command-config", ADMIN};
        Object[] all = new Object[login.length + args.length];
        System.arraycopy(login, 0, all, 0, login.length);
        System.arraycopy(args, 0, all, login.length, args.length);
        Tools.tool(name, pattern, type, all);
    }

    /** Users, and topics and groups for each that begin with its name. */
    void prepare(List<Login> logins) {
        tool("topic_create", "Created topic", "org.apache.kafka.tools.TopicCommand", "--create", "--topic", Login.DENIED_TOPIC);
        for (Login login : logins) {
            if (login.mechanism().startsWith("SCRAM"))
                tool("scram_add." + login.user(), "Completed", CONFIGS, "--alter", "--entity-type", "users", "--entity-name", login.user(),
                    "--add-config", login.mechanism() + "=[password=" + login.secret() + "]");
            String principal = (login.mechanism().equals("AWS_MSK_IAM") ? "IAM:" : "User:") + login.user();
            tool("acl_add." + login.user(), "principal=" + principal, ACLS, "--add", "--allow-principal", principal,
                "--operation", "All", "--topic", login.user(), "--group", login.user(), "--resource-pattern-type", "prefixed");
        }
        tool("scram_describe", "'sally' are SCRAM-SHA-256=iterations=4096", CONFIGS, "--describe", "--entity-type", "users");
        tool("acl_list", "patternType=PREFIXED.*\\s+\\(principal=User:olga, host=\\*, operation=ALL", ACLS, "--list", "--principal", "User:olga");
    }

    /** What is taken back here was needed by nobody. */
    void takeBack() {
        Object[] user = {"--entity-type", "users", "--entity-name", "guest"};
        tool("scram_add.guest", "Completed", CONFIGS, with(user, "--alter", "--add-config", "SCRAM-SHA-512=[iterations=8192,password=guest]"));
        tool("scram_describe.guest", "SCRAM-SHA-512=iterations=8192", CONFIGS, with(user, "--describe"));
        tool("scram_delete.guest", "Completed", CONFIGS, with(user, "--alter", "--delete-config", "SCRAM-SHA-512"));
        tool("scram_describe.deleted", "(?s)\\A(?!.*'guest').*'sally'", CONFIGS, "--describe", "--entity-type", "users");

        Object[] rule = {"--deny-principal", "User:guest", "--deny-host", "10.0.0.0/8", "--operation", "Write", "--topic", "orders"};
        tool("acl_add.guest", "permissionType=DENY", ACLS, with(rule, "--add"));
        tool("acl_list.guest", "principal=User:guest, host=10.0.0.0/8, operation=WRITE, permissionType=DENY", ACLS, "--list", "--topic", "orders");
        tool("acl_remove.guest", "", ACLS, with(rule, "--remove", "--force"));
        tool("acl_list.removed", NOTHING, ACLS, "--list", "--topic", "orders");

        Object[] entity = {"--entity-type", "users", "--entity-name", "guest", "--entity-type", "clients", "--entity-name", "importer"};
        tool("quota_add", "Completed", CONFIGS, with(entity, "--alter", "--add-config", "producer_byte_rate=1048576,request_percentage=50"));
        tool("quota_describe", "producer_byte_rate=1048576", CONFIGS, with(entity, "--describe"));
        tool("quota_delete", "Completed", CONFIGS, with(entity, "--alter", "--delete-config", "producer_byte_rate,request_percentage"));
        tool("quota_describe.deleted", NOTHING, CONFIGS, with(entity, "--describe"));
    }

    private static Object[] with(Object[] first, Object... more) {
        Object[] all = java.util.Arrays.copyOf(first, first.length + more.length);
        System.arraycopy(more, 0, all, first.length, more.length);
        return all;
    }
}
