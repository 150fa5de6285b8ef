//! Logins, ACLs, TLS, and requests that are meant to hurt.

use super::*;
use crate::support::certificates::{Authority, Identity, connect};
use crate::support::client::TOPIC;
use crate::support::provider::Key;
use crate::support::{TestFolder, tool, users};
use crate::{audit_log, bearer, page};

/// Kafka's codes for ACLs.
const READ: i8 = 3;
const WRITE: i8 = 4;

#[test]
fn users_get_the_subjects_of_their_topics_from_the_api_and_on_the_page() {
    let folder = TestFolder::make();
    let browser = page::Browser::on_free_port();
    let (broker, anonymous) = start(browser.served_by(users::broker(folder.path())));
    let [admin, alice, bob] =
        ["admin", "alice", "bob"].map(|user| anonymous.with_login(&format!("{user}:{user}-secret")));
    // A login protects against DNS rebinding, so any host name will do.
    assert_eq!(alice.code("GET http://any.example/subjects", &Value::Null), 200);
    for stranger in [
        anonymous.clone(),
        alice.with_login("alice:bob-secret"),
        alice.with_login("carol:"),
    ] {
        assert_eq!(stranger.code("GET /subjects", &Value::Null), 401);
    }
    let mut client = users::come(broker.address(), "admin");
    client.allow("alice", WRITE, (TOPIC, "orders"));
    client.allow("bob", READ, (TOPIC, "orders"));
    assert_eq!(admin.register("wages-value", &schema("secret")), 1);
    assert_eq!(alice.register("orders-value", &schema("a")), 2);
    assert_eq!(bob.code("POST /subjects/orders-value/versions", &schema("b")), 40301);
    assert_eq!(
        [1, 2].map(|id| bob.code(&format!("GET /schemas/ids/{id}"), &Value::Null)),
        [40301, 200]
    );
    assert_eq!(bob.get("/subjects"), json!(["orders-value"]));

    // A writer must not learn a hidden schema by naming its id in a record.
    client.create_topic("orders", 1, &[]).unwrap();
    client.await_leaders().unwrap();
    client
        .produce(
            "orders",
            0,
            records::batch(&[&[0, 0, 0, 0, 1, 2], &[0, 0, 0, 0, 2, 2]], &[]),
        )
        .unwrap();
    assert_eq!(browser.get("/api/subjects").0, 401);
    let browser = browser.log_in("bob", "bob-secret").unwrap();
    for path in ["/api/subjects", "/api/messages?topic=orders"] {
        let shown = browser.get(path).1;
        assert!(
            shown.contains("orders-value") && !shown.contains("wages") && !shown.contains("secret"),
            "{shown}"
        );
    }
    assert_eq!(browser.get("/api/subject?subject=wages-value").0, 403);
}

#[test]
fn authentications_denials_and_changes_are_logged_with_their_user() {
    let folder = TestFolder::make();
    let (broker, anonymous) = start(audit_log::audited(users::broker(&folder.join("data")), &folder));
    let admin = anonymous.with_login("admin:admin-secret");
    for _ in 0..2 {
        admin.register("s", &schema("a"));
    }
    admin.call("PUT /config/s", &json!({"compatibility": "NONE"}));
    let alice = anonymous.with_login("alice:alice-secret");
    assert_eq!(alice.code("GET /schemas/ids/1", &Value::Null), 40301);
    for (login, code) in [
        ("bob:bob-secret", 40301),
        ("bob:wrong", 401),
        ("admin:admin-secret", 200),
    ] {
        assert_eq!(
            anonymous.with_login(login).code("DELETE /subjects/s", &Value::Null),
            code
        );
    }
    for fields in [
        json!({"action": "Schema registered", "subject": "s", "version": 1, "principal": "User:admin"}),
        json!({"action": "Schema config set", "subject": "s", "to": r#"{"compatibilityLevel":"NONE"}"#}),
        json!({"action": "Subject soft-deleted", "subject": "s", "unconfirmed": null}),
        json!({"event": "access_denied", "principal": "User:alice", "resource": "s"}),
        json!({"event": "access_denied", "principal": "User:bob", "api": "SchemaRegistry"}),
        json!({"event": "authentication_succeeded", "principal": "User:bob", "listener": "SCHEMA_REGISTRY"}),
        json!({"event": "authentication_failed", "user": "bob", "listener": "SCHEMA_REGISTRY"}),
    ] {
        assert_eq!(audit_log::count(&folder, fields.clone()), 1, "{fields}");
    }
    let log = broker.stop().1;
    assert!(
        log.contains("Subject soft-deleted subject=s principal=User:admin"),
        "{log}"
    );
}

#[test]
fn a_changed_scram_password_counts_at_once_and_an_open_page_is_no_way_around_it() {
    let folder = TestFolder::make();
    let browser = page::Browser::on_free_port();
    let guarded = Start::on(folder.path()).set("ottla.schema.registry.authentication", "basic");
    let (broker, rest) = start(browser.served_by(guarded));
    for (password, expected) in [("one", [200, 401]), ("two", [401, 200])] {
        tool::ask(
            broker.port,
            &format!("configs --alter --user u --add-config SCRAM-SHA-512=[password={password}]"),
        );
        assert_eq!(
            ["u:one", "u:two"].map(|login| rest.with_login(login).code("GET /", &Value::Null)),
            expected
        );
    }
    assert_eq!(browser.get("/api/subjects").0, 404);
}

#[test]
fn a_token_is_needed_if_one_listener_demands_it_and_another_is_open() {
    let folder = TestFolder::make();
    let key = Key::new("k");
    let keys = folder.join("keys.json");
    std::fs::write(&keys, key.published()).unwrap();
    let (_broker, rest) =
        start(bearer::broker(&folder.join("data")).set(bearer::URL, &format!("file://{}", keys.display())));
    assert_eq!(rest.code("GET /", &Value::Null), 401);
    for (token, expected) in [
        (key.token("u", 600), 200),
        (key.token("u", -600), 401),
        (Key::new("k").token("u", 600), 401),
    ] {
        assert_eq!(
            rest.with_header(&format!("Authorization: Bearer {token}"))
                .code("GET /", &Value::Null),
            expected
        );
    }
}

#[test]
fn with_tls_the_client_certificate_names_the_user() {
    let folder = TestFolder::make();
    let authority = Authority::new("authority");
    let keystore = authority
        .sign("broker", &["localhost", "127.0.0.1"])
        .save(&folder, "broker.pem");
    let with_registry = |address: &str| {
        let start = authority
            .broker(&folder.join("data"), &keystore)
            .set("listener.name.ssl.ssl.client.auth", "required");
        let start = start
            .set("authorizer.class.name", users::AUTHORIZER)
            .set("super.users", "User:admin");
        let start = start.set("ssl.principal.mapping.rules", "RULE:.*CN=([a-z]*).*/$1/");
        start.argument(&format!("--schema-registry={address}")).try_start()
    };
    assert!(
        with_registry("127.0.0.1:0")
            .err()
            .unwrap()
            .contains("needs an address with https://")
    );
    let broker = with_registry("https://127.0.0.1:0").unwrap();
    let rest = Rest::of(&broker);
    let status = |shown: Option<Identity>| {
        let stream = connect(rest.port, &authority, shown.as_ref()).ok()?.stream;
        Some(rest.send_on(stream, "POST /subjects/s/versions", &schema("a"))?.0)
    };
    assert_eq!(status(Some(authority.sign("admin", &[]))), Some(200));
    assert_eq!(status(Some(authority.sign("alice", &[]))), Some(403));
    assert_eq!(status(Some(Authority::new("other").sign("admin", &[]))), None);
    assert_eq!((status(None), rest.send("GET /", &Value::Null)), (None, None));
}

#[test]
fn hostile_requests_get_a_4xx_and_open_nothing() {
    let folder = TestFolder::make();
    let (_broker, rest) = start(Start::on(&folder.join("data")));
    let file = folder.join("valid");
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    std::fs::write(&file, "{}").unwrap();
    std::fs::write(file.with_extension("proto"), "message M {}").unwrap();
    let nested = |open: &str, inner: &str, close: &str| open.repeat(20_000) + inner + &close.repeat(20_000);
    for (kind, text, expected) in [
        ("AVRO", nested(r#"{"type":"array","items":"#, r#""int""#, "}"), 42201),
        ("JSON", nested(r#"{"not":"#, "{}", "}"), 42201),
        ("PROTOBUF", nested("message M {", "", "}"), 42201),
        ("JSON", json!({"title": "x".repeat(1 << 20)}).to_string(), 42201),
        ("JSON", "x".repeat(20 << 20), 413),
        (
            "JSON",
            json!({"$ref": format!("file://{}", file.display())}).to_string(),
            42201,
        ),
        (
            "JSON",
            json!({"$ref": format!("http://{}/", server.local_addr().unwrap())}).to_string(),
            42201,
        ),
        ("PROTOBUF", format!("import \"{}.proto\";", file.display()), 42201),
    ] {
        let body = json!({"schemaType": kind, "schema": text});
        assert_eq!(rest.code("POST /subjects/s/versions", &body), expected, "{text:.80}");
    }
    server.set_nonblocking(true).unwrap();
    assert!(server.accept().is_err());
    assert_eq!(
        rest.with_header("Origin: http://evil.example")
            .code("POST /subjects/s/versions", &schema("a")),
        403
    );
    let large = json!({"schemaType": "JSON", "schema": json!({"title": "x".repeat(1_000_000)}).to_string()});
    assert_eq!(rest.register("s", &large), 1);
}

#[test]
fn without_a_login_the_registry_and_the_page_refuse_foreign_host_names() {
    let folder = TestFolder::make();
    let browser = page::Browser::on_free_port();
    let node = Start::on(folder.path()).set("ottla.http.allowed.hosts", "own.example, *.lb.example");
    let (_broker, rest) = start(browser.served_by(node));
    for (host, expected) in [
        ("evil.test", 403),
        ("EVIL.test.:8081", 403),
        ("localhost:8081", 200),
        ("schema_registry:8081", 200),
        ("registry.dev.svc.cluster.local", 200),
        ("own.example:443", 200),
        ("a.lb.example", 200),
    ] {
        let by_header = rest.with_header(&format!("Host: {host}"));
        assert_eq!(by_header.code("GET /subjects", &Value::Null), expected, "{host}");
        let (status, _) = browser.get(&format!("http://{host}/api/session"));
        assert_eq!(u64::from(status), expected, "{host}");
    }
    let twice = rest.with_header("Host: localhost\r\nHost: evil.test");
    let (status, refusal) = twice.send("GET /subjects", &Value::Null).unwrap();
    assert_eq!(status, 403);
    assert!(refusal.to_string().contains("ottla.http.allowed.hosts"), "{refusal}");
}
