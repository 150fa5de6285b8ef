package org.apache.kafka.common.test.junit;

import java.io.IOException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslAuthenticateResponse;
import org.apache.kafka.common.requests.SaslHandshakeRequest;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.test.JaasUtils;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.IntegrationTestUtils;
import org.apache.kafka.server.ProcessRole;

/**
 * Authentication and authorization of a node. Login and principal settings of the test's JVM go into the node's configuration. An additional
 * listener lets this test kit send any request.
 */
class Access {
    private static final String OWN = "STANDIN";
    private static final String PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule";
    private static final String SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule";
    private static final String KERBEROS = "com.sun.security.auth.module.Krb5LoginModule";
    private static final String OAUTH = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
    private static final String BUILDER = "principal.builder.class";
    private static final String AUTHORIZER = "authorizer.class.name";
    private static final String USERS = "super.users";
    /** The principals that custom principal builders of tests derive from certificates, as mapping rules. */
    private static final Map<String, String> RULES = Map.of(
        "kafka.api.SslEndToEndAuthorizationTest$TestPrincipalBuilder", "RULE:^O=A server,CN=.*$/server/,RULE:^O=A .*,CN=super-user$/server/,DEFAULT",
        "kafka.api.SslAdminIntegrationTest$TestPrincipalBuilder",
        "RULE:^O=A server,CN=.*$/server/,RULE:^O=A .*,CN=super-user$/server/,RULE:^O=A .*,CN=client$/client/,RULE:^.*$/ANONYMOUS/");
    /** A custom authorizer of a test, which refuses one user one operation on the cluster. */
    private static final String REFUSING = "kafka.server.AlterCredentialsTest$TestStandardAuthorizer";

    private final Map<String, Relay> relays = new HashMap<>();
    private int port;

    /** Adds the settings that Kafka's own test kit uses for nodes with logins. Nodes without logins get no authorizer. */
    static void asKit(Map<String, Object> values, ClusterConfig asked, Node node) {
        boolean clients = node.broker && asked.brokerSecurityProtocol() == SecurityProtocol.SASL_PLAINTEXT;
        boolean nodes = node.controller && asked.controllerSecurityProtocol() == SecurityProtocol.SASL_PLAINTEXT;
        if (!clients && !nodes) {
            return;
        }
        for (String key : List.of("sasl.enabled.mechanisms", "sasl.mechanism.inter.broker.protocol", "sasl.mechanism.controller.protocol")) {
            values.putIfAbsent(key, "PLAIN");
        }
        values.putIfAbsent(AUTHORIZER, StandardAuthorizer.class.getName());
        values.putIfAbsent(USERS, "User:" + JaasUtils.KAFKA_PLAIN_ADMIN);
        Map<String, String> users = Map.of("username", JaasUtils.KAFKA_PLAIN_ADMIN, "password", JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD,
            "user_" + JaasUtils.KAFKA_PLAIN_ADMIN, JaasUtils.KAFKA_PLAIN_ADMIN_PASSWORD, "user_" + JaasUtils.KAFKA_PLAIN_USER1, JaasUtils.KAFKA_PLAIN_USER1_PASSWORD);
        for (ListenerName listener : List.of(asked.brokerListenerName(), asked.controllerListenerName())) {
            values.put(listener.configPrefix() + "plain.sasl.jaas.config", login(PLAIN, users));
        }
    }

    /** Whether the node needs logins, principals or an authorizer. */
    private static boolean isWanted(KafkaConfig config) {
        return config.originals().containsKey(AUTHORIZER) || config.originals().containsKey(BUILDER) || protocols(config).values().stream().anyMatch(protocol -> protocol != SecurityProtocol.PLAINTEXT);
    }

    /** Security protocols of all configured listeners. */
    private static Map<String, SecurityProtocol> protocols(KafkaConfig config) {
        Map<String, SecurityProtocol> all = new LinkedHashMap<>();
        config.effectiveListenerSecurityProtocolMap().forEach((name, protocol) -> all.put(name.value(), protocol));
        all.keySet().retainAll(Arrays.stream(config.originals().get("listeners").toString().split(","))
            .map(listener -> listener.substring(0, listener.indexOf(':')).trim().toUpperCase()).toList());
        return all;
    }

    void complete(Map<String, Object> values, KafkaConfig config) throws Exception {
        if (!isWanted(config)) {
            return;
        }
        Map<String, String> named = new LinkedHashMap<>();
        config.effectiveListenerSecurityProtocolMap().forEach((name, protocol) -> named.put(name.value(), protocol.name));
        addLogins(values, named);
        values.put("ottla.sasl.oauthbearer.unsecured.enable", "true");
        judge(values);
        // Brokers connect to a controller as ANONYMOUS, because the controller does not have the test's principal builder.
        String own = "User:" + OWN + (values.containsKey(BUILDER) && !config.processRoles().contains(ProcessRole.BrokerRole) ? ";User:ANONYMOUS" : "");
        values.compute(USERS, (same, users) -> (users == null ? "" : users + ";") + own);
        if (config.processRoles().contains(ProcessRole.BrokerRole)) {
            open(values, named);
            relay(values, named, config);
        }
        values.put("listener.security.protocol.map", named.entrySet().stream().map(one -> one.getKey() + ":" + one.getValue()).collect(Collectors.joining(",")));
    }

    /** Copies the logins from the JAAS file of the test's JVM, by listener name or for all listeners. */
    private static void addLogins(Map<String, Object> values, Map<String, String> protocols) {
        for (String listener : protocols.keySet()) {
            if (!protocols.get(listener).startsWith("SASL")) {
                continue;
            }
            String name = listener.toLowerCase();
            AppConfigurationEntry[] own = Configuration.getConfiguration().getAppConfigurationEntry(name + ".KafkaServer");
            AppConfigurationEntry[] modules = own != null ? own : Configuration.getConfiguration().getAppConfigurationEntry("KafkaServer");
            for (AppConfigurationEntry module : modules == null ? new AppConfigurationEntry[0] : modules) {
                for (String mechanism : mechanisms(module.getLoginModuleName())) {
                    values.putIfAbsent("listener.name." + name + "." + mechanism + ".sasl.jaas.config", login(module.getLoginModuleName(), module.getOptions()));
                }
            }
        }
    }

    private static List<String> mechanisms(String module) {
        return switch (module) {
            case PLAIN -> List.of("plain");
            case SCRAM -> List.of("scram-sha-256", "scram-sha-512");
            case KERBEROS -> List.of("gssapi");
            case OAUTH -> List.of("oauthbearer");
            default -> List.of();
        };
    }

    private static String login(String module, Map<String, ?> options) {
        return module + " required" + options.entrySet().stream().map(option -> " " + option.getKey() + "=\"" + option.getValue() + "\"").collect(Collectors.joining()) + ";";
    }

    /** Replaces a custom authorizer by Kafka's, if it does not change the decisions. */
    private static void judge(Map<String, Object> values) throws ClassNotFoundException {
        String name = values.getOrDefault(AUTHORIZER, "").toString();
        if (name.equals(REFUSING)) {
            values.put(AUTHORIZER, StandardAuthorizer.class.getName());
            values.put(USERS, "User:Authorized;User:ANONYMOUS");
            return;
        }
        if (name.contains("Test$") && StandardAuthorizer.class.isAssignableFrom(Class.forName(name))
                && Arrays.stream(Class.forName(name).getDeclaredMethods()).noneMatch(method -> method.getName().equals("authorize"))) {
            values.put(AUTHORIZER, StandardAuthorizer.class.getName());
        }
    }

    /** Creates ACLs for everything that the replaced authorizer allowed to all users. */
    static void allow(Child node) throws Exception {
        if (REFUSING.equals(node.config.originals().get(AUTHORIZER))) {
            ResourcePattern topics = new ResourcePattern(ResourceType.TOPIC, ResourcePattern.WILDCARD_RESOURCE, PatternType.LITERAL);
            AccessControlEntry all = new AccessControlEntry("User:*", "*", AclOperation.ALL, AclPermissionType.ALLOW);
            node.own().createAcls(List.of(new AclBinding(topics, all))).all().get();
        }
    }

    private void open(Map<String, Object> values, Map<String, String> protocols) {
        port = port == 0 ? Child.freePort() : port;
        for (String key : new String[] {"listeners", "advertised.listeners"}) {
            values.computeIfPresent(key, (same, listeners) -> listeners + "," + OWN + "://localhost:" + port);
        }
        protocols.put(OWN, SecurityProtocol.SASL_PLAINTEXT.name);
        values.put("listener.name.standin.sasl.enabled.mechanisms", "PLAIN");
        values.put("listener.name.standin.connections.max.reauth.ms", "0");
        values.put("listener.name.standin.plain.sasl.jaas.config", login(PLAIN, Map.of("username", OWN, "password", OWN, "user_" + OWN, OWN)));
    }

    /** If a test names clients of PLAINTEXT listeners with a principal builder, a relay logs them in with that name. */
    private void relay(Map<String, Object> values, Map<String, String> protocols, KafkaConfig config) throws Exception {
        for (Map.Entry<String, SecurityProtocol> listener : protocols(config).entrySet()) {
            String name = listener.getKey();
            String prefix = "listener.name." + name.toLowerCase() + ".";
            Object builder = Optional.ofNullable(values.remove(prefix + BUILDER)).orElse(values.get(BUILDER));
            if (builder == null) {
                continue;
            }
            if (listener.getValue() != SecurityProtocol.PLAINTEXT) {
                Optional.ofNullable(RULES.get(builder.toString())).ifPresent(rules -> values.put(prefix + "ssl.principal.mapping.rules", rules));
                continue;
            }
            KafkaPrincipalBuilder says = (KafkaPrincipalBuilder) Class.forName(builder.toString()).getDeclaredConstructor().newInstance();
            PlaintextAuthenticationContext context = new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), name);
            if (!relays.containsKey(name)) {
                relays.put(name, new Relay(portOf(values, name), Child.freePort(), () -> says.build(context).getName()));
            }
            Relay relay = relays.get(name);
            values.putIfAbsent("advertised.listeners", values.get("listeners"));
            values.computeIfPresent("listeners", (same, listeners) -> listeners.toString().replace(":" + relay.open, ":" + relay.behind));
            protocols.put(name, SecurityProtocol.SASL_PLAINTEXT.name);
            values.put(prefix + "sasl.enabled.mechanisms", "PLAIN");
            values.put(prefix + "connections.max.reauth.ms", "0");
            values.put(prefix + "plain.sasl.jaas.config", login(PLAIN, users(says, says.build(context))));
            values.remove("security.inter.broker.protocol");
            values.put("inter.broker.listener.name", OWN);
            values.put("sasl.mechanism.inter.broker.protocol", "PLAIN");
        }
        values.remove(BUILDER);
    }

    /** The users that a principal builder can return, with their passwords. */
    private static Map<String, String> users(KafkaPrincipalBuilder builder, KafkaPrincipal now) throws ReflectiveOperationException {
        Map<String, String> users = new HashMap<>(Map.of("user_" + now.getName(), now.getName()));
        for (Method method : builder.getClass().getDeclaringClass().getMethods()) {
            if (Modifier.isStatic(method.getModifiers()) && method.getReturnType() == KafkaPrincipal.class && method.getParameterCount() == 0) {
                String name = ((KafkaPrincipal) method.invoke(null)).getName();
                users.put("user_" + name, name);
            }
        }
        return users;
    }

    private static int portOf(Map<String, Object> values, String name) {
        return Arrays.stream(values.get("listeners").toString().split(",")).filter(listener -> listener.toUpperCase().startsWith(name + ":"))
            .mapToInt(listener -> Integer.parseInt(listener.substring(listener.lastIndexOf(':') + 1).trim())).findFirst().orElseThrow();
    }

    /** Formats a value as in a properties file. */
    static String text(Object value) {
        return value instanceof Password password ? password.value()
            : value instanceof Collection<?> list ? list.stream().map(Object::toString).collect(Collectors.joining(",")) : value.toString();
    }

    void close() {
        relays.values().forEach(Relay::close);
    }

    /** Opens a connection that may send any request. */
    Socket connect(int otherwise) throws IOException {
        return port == 0 ? IntegrationTestUtils.connect(otherwise) : logIn(port, OWN);
    }

    /** Logs in. The password is the user name. */
    static Socket logIn(int port, String user) throws IOException {
        Socket socket = IntegrationTestUtils.connect(port);
        IntegrationTestUtils.sendAndReceive(new SaslHandshakeRequest.Builder(new SaslHandshakeRequestData().setMechanism("PLAIN")).build(), socket);
        byte[] token = ("\0" + user + "\0" + user).getBytes(StandardCharsets.UTF_8);
        SaslAuthenticateResponse answer = IntegrationTestUtils.sendAndReceive(
            new SaslAuthenticateRequest.Builder(new SaslAuthenticateRequestData().setAuthBytes(token)).build(), socket);
        Errors.forCode(answer.data().errorCode()).maybeThrow();
        return socket;
    }

    /** An admin client with all rights, or null if none is needed. */
    static Admin admin(Collection<? extends Child> brokers) {
        List<Integer> ports = brokers.stream().map(broker -> broker.access.port).filter(port -> port != 0).toList();
        return ports.isEmpty() ? null : Admin.create(Map.of("bootstrap.servers", ports.stream().map(port -> "localhost:" + port).collect(Collectors.joining(",")),
            "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "PLAIN", "sasl.jaas.config", login(PLAIN, Map.of("username", OWN, "password", OWN))));
    }
}
