//! TLS listeners, tested from outside: which clients are accepted, which principal they get, and what happens when
//! certificates change at runtime.

use crate::support::certificates::{Authority, Identity, connect, connect_as, connect_by, connect_in, known};
use crate::support::client::{BROKER, Client, frame};
use crate::support::log::plain_batch;
use crate::support::waiting::wait_for;
use crate::support::{Broker, Start, TestFolder, roles};
use ottla_messages::metadata_request::MetadataRequest;
use ottla_messages::metadata_response::MetadataResponse;
use ottla_messages::sasl_handshake_request::SaslHandshakeRequest;
use ottla_messages::sasl_handshake_response::SaslHandshakeResponse;
use ottla_messages::writer::Records;
use ottla_tls::{ClientAuth, ListenerTls, Rules, Store, Stores, TlsSettings};
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group;
use rustls::version::{TLS12, TLS13};
use rustls::{HandshakeKind, NamedGroup, StreamOwned};
use std::collections::HashSet;
use std::io;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

const CHANGE_CIPHER_SPEC: u8 = 20;
const HOSTS: [&str; 2] = ["localhost", "127.0.0.1"];

/// A trusted certificate authority, and a folder.
struct World {
    folder: TestFolder,
    authority: Authority,
}

impl World {
    fn new() -> World {
        let folder = TestFolder::make();
        let authority = Authority::new("authority");
        World { folder, authority }
    }

    fn broker(&self, keystore: &str) -> Start {
        self.authority.broker(&self.folder.join("data"), keystore)
    }

    fn own(&self) -> String {
        self.authority.sign("broker", &HOSTS).save(&self.folder, "broker.pem")
    }

    fn check_accepts(&self, broker: &Broker, shown: Option<&Identity>) -> bool {
        let mut client = connect(broker.port, &self.authority, shown).unwrap();
        client.metadata().is_ok()
    }
}

#[test]
fn records_of_any_size_can_be_written_and_read_over_tls() {
    let world = World::new();
    let broker = world.broker(&world.own()).start();
    let mut client = connect(broker.port, &world.authority, None).unwrap();
    client.create_ready_topic("t", 1, &[]);
    for (offset, size) in (0..).zip([1, 5_000, 16_384, 20_000, 70_000, 300_000, 900_000]) {
        let records = plain_batch("record", 1, size);
        let written = client.produce("t", 0, records.clone()).unwrap();
        assert_eq!((written.error_code, written.base_offset), (0, offset), "{size}");
        let Some(Records::Bytes(read)) = client.fetch("t", 0, offset).unwrap().records else {
            panic!("{size}: no records");
        };
        // The first 16 bytes are set by the broker.
        assert_eq!(read[16..], records[16..], "{size}");
    }
}

/// A socket that keeps everything that was read from it.
struct Kept {
    socket: TcpStream,
    read: Vec<u8>,
}

impl Read for Kept {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.socket.read(into)?;
        self.read.extend_from_slice(&into[..read]);
        Ok(read)
    }
}

impl Write for Kept {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.flush()
    }
}

/// The nonces of all records that the broker has encrypted, for TLS 1.2 with AES.
fn nonces(mut read: &[u8]) -> Vec<[u8; 8]> {
    let mut nonces = Vec::new();
    let mut encrypted = false;
    while let [kind, _, _, high, low, rest @ ..] = read {
        let (content, rest) = rest.split_at(usize::from(*high) << 8 | usize::from(*low));
        if encrypted {
            nonces.push(*content.first_chunk().unwrap());
        }
        encrypted |= *kind == CHANGE_CIPHER_SPEC;
        read = rest;
    }
    nonces
}

#[test]
fn every_cipher_suite_returns_the_same_records_and_repeats_no_nonce() {
    let world = World::new();
    let broker = world.broker(&world.own()).start();
    let records = plain_batch("record", 1, 300_000);
    let suites = ottla_tls::provider().cipher_suites;
    // The broker's key is not an RSA key.
    let suites = suites.iter().filter(|suite| !format!("{suite:?}").contains("RSA"));
    let mut tried = 0;
    for (offset, suite) in (0..).zip(suites) {
        let provider = CryptoProvider {
            cipher_suites: vec![*suite],
            ..ottla_tls::provider()
        };
        let client = connect_by(provider, &[suite.version()], broker.port, &world.authority, None).unwrap();
        let socket = Kept {
            socket: client.stream.sock,
            read: Vec::new(),
        };
        let mut client = Client {
            stream: StreamOwned::new(client.stream.conn, socket),
            next: 1,
        };
        if offset == 0 {
            client.create_ready_topic("t", 1, &[]);
        }
        assert_eq!(
            client.produce("t", 0, records.clone()).unwrap().error_code,
            0,
            "{suite:?}"
        );
        let Some(Records::Bytes(read)) = client.fetch("t", 0, offset).unwrap().records else {
            panic!("{suite:?}: no records");
        };
        assert_eq!(read[16..], records[16..], "{suite:?}");
        if *suite.version() == TLS12 && format!("{suite:?}").contains("AES") {
            let nonces = nonces(&client.stream.sock.read);
            let different: HashSet<_> = nonces.iter().collect();
            assert!(nonces.len() > 300_000 / 16_384);
            assert_eq!(different.len(), nonces.len(), "{suite:?}");
        }
        tried += 1;
    }
    assert_eq!(tried, 6);
}

#[test]
fn a_request_sent_together_with_a_tls_close_notify_is_answered() {
    let world = World::new();
    let broker = world.broker(&world.own()).start();
    for version in [&TLS12, &TLS13] {
        let mut client = connect_in(&[version], broker.port, &world.authority, None).unwrap();
        let StreamOwned { conn, sock } = &mut client.stream;
        conn.writer()
            .write_all(&frame(&MetadataRequest::default(), 9, 1))
            .unwrap();
        while conn.is_handshaking() {
            if conn.wants_write() {
                conn.write_tls(sock).unwrap();
            } else {
                conn.read_tls(sock).unwrap();
                conn.process_new_packets().unwrap();
            }
        }
        // With TLS 1.3 the client's last handshake message is sent together with the request and the end of the
        // session.
        conn.send_close_notify();
        let mut last = Vec::new();
        while conn.wants_write() {
            conn.write_tls(&mut last).unwrap();
        }
        #[cfg(target_os = "linux")]
        rustix::net::sockopt::set_tcp_cork(&*sock, true).unwrap();
        sock.write_all(&last).unwrap();
        sock.shutdown(Shutdown::Write).unwrap();
        client.answer::<MetadataResponse>(9, 1).unwrap();
    }
}

/// A proxy may end the TLS session and leave the TCP connection open (KAFKA-21341).
#[test]
fn a_tls_close_notify_after_a_request_closes_the_connection_without_a_tcp_close() {
    let world = World::new();
    let broker = world.broker(&world.own()).start();
    let mut client = connect(broker.port, &world.authority, None).unwrap();
    client.metadata().unwrap();
    let StreamOwned { conn, sock } = &mut client.stream;
    let request = frame(&MetadataRequest::default(), 9, 7);
    conn.writer().write_all(&request).unwrap();
    conn.send_close_notify();
    let mut both = Vec::new();
    while conn.wants_write() {
        conn.write_tls(&mut both).unwrap();
    }
    sock.write_all(&both).unwrap();
    client.answer::<MetadataResponse>(9, 7).unwrap();
    client.stream.sock.read_to_end(&mut Vec::new()).unwrap();
}

#[test]
fn a_client_can_update_its_tls_keys() {
    let world = World::new();
    let broker = world.broker(&world.own()).start();
    let mut client = connect(broker.port, &world.authority, None).unwrap();
    // The first request completes the handshake.
    client.metadata().unwrap();
    for _ in 0..3 {
        client.stream.conn.refresh_traffic_keys().unwrap();
        client.metadata().unwrap();
    }
}

#[test]
fn a_required_client_certificate_gives_the_principal() {
    let world = World::new();
    let broker = world
        .broker(&world.own())
        .set("ssl.client.auth", "required")
        .set(
            "ssl.principal.mapping.rules",
            "RULE:^CN=alice,O=Ottla$/alice/,RULE:^CN=broker,.*$/broker/",
        )
        .start();
    let stranger = Authority::new("authority").sign("alice", &[]);
    let late = world.authority.sign_until("alice", &[], 2000);
    for (case, shown, expected) in [
        ("one whom a rule fits", Some(world.authority.sign("alice", &[])), true),
        ("one whom no rule fits", Some(world.authority.sign("bob", &[])), false),
        ("signed by somebody else of the same name", Some(stranger), false),
        ("expired", Some(late), false),
        ("none", None, false),
    ] {
        assert_eq!(world.check_accepts(&broker, shown.as_ref()), expected, "{case}");
    }
    let (_, said) = broker.stop();
    for reason in [
        "no rule of ssl.principal.mapping.rules matches CN=bob,O=Ottla",
        "has expired",
        "ssl.client.auth requires one",
    ] {
        assert_eq!(
            said.lines().filter(|line| line.contains(reason)).count(),
            1,
            "{reason}: {said}"
        );
    }
}

#[test]
fn a_trusted_client_certificate_cannot_sign_others() {
    let world = World::new();
    let carol = Authority::pretended("carol");
    let both = format!("{}{}", world.authority.certificate, carol.certificate);
    let broker = world
        .broker(&world.own())
        .set("ssl.client.auth", "required")
        .set("ssl.truststore.certificates", &both)
        .start();
    for (case, shown, expected) in [
        ("signed by an authority", world.authority.sign("alice", &[]), true),
        (
            "the same, as an authority",
            world.authority.sign_authority("alice"),
            true,
        ),
        ("signed by somebody like him", carol.sign("alice", &[]), false),
        ("the same, as an authority", carol.sign_authority("alice"), false),
    ] {
        assert_eq!(world.check_accepts(&broker, Some(&shown)), expected, "{case}");
    }
}

#[test]
fn a_resumed_session_keeps_its_principal() {
    let world = World::new();
    let broker = world
        .broker(&world.own())
        .set("ssl.client.auth", "required")
        .set("ssl.principal.mapping.rules", "RULE:^CN=(alice|broker),.*$/$1/")
        .start();
    let alice = world.authority.sign("alice", &[]);
    for version in [&TLS12, &TLS13] {
        let alice = known(ottla_tls::provider(), &[version], &world.authority, Some(&alice));
        for expected in [HandshakeKind::Full, HandshakeKind::Resumed, HandshakeKind::Resumed] {
            let mut client = connect_as(&alice, broker.port).unwrap();
            client.metadata().unwrap();
            assert_eq!(client.stream.conn.handshake_kind(), Some(expected), "{version:?}");
        }
    }
}

#[test]
fn a_requested_client_certificate_may_be_missing_but_not_wrong() {
    let world = World::new();
    let broker = world.broker(&world.own()).set("ssl.client.auth", "requested").start();
    let stranger = Authority::new("other").sign("alice", &[]);
    assert!(world.check_accepts(&broker, None));
    assert!(world.check_accepts(&broker, Some(&world.authority.sign("alice", &[]))));
    assert!(!world.check_accepts(&broker, Some(&stranger)));
}

#[test]
fn the_tls_handshake_needs_no_retry_for_any_supported_key_exchange_group() {
    let world = World::new();
    let broker = world.broker(&world.own()).start();
    let all = [kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    for (known, used) in [
        (&all[..], NamedGroup::X25519),
        (&all[1..], NamedGroup::secp256r1),
        (&all[2..], NamedGroup::secp384r1),
    ] {
        let provider = CryptoProvider {
            kx_groups: known.to_vec(),
            ..ottla_tls::provider()
        };
        let client = connect_by(provider, rustls::ALL_VERSIONS, broker.port, &world.authority, None);
        let mut client = client.unwrap();
        client.metadata().unwrap();
        let session = &client.stream.conn;
        let group = session.negotiated_key_exchange_group().map(|group| group.name());
        assert_eq!(
            (session.handshake_kind(), group),
            (Some(HandshakeKind::Full), Some(used))
        );
    }
}

#[test]
fn sasl_ssl_requires_client_certificates_only_if_set_for_the_listener() {
    let world = World::new();
    for (key, expected) in [
        ("ssl.client.auth", true),
        ("listener.name.sasl_ssl.ssl.client.auth", false),
    ] {
        let login = "x.PlainLoginModule required username=\"a\" password=\"a\" user_a=\"a\";";
        let broker = world
            .broker(&world.own())
            .set("listeners", "SASL_SSL://127.0.0.1:0")
            .set("security.inter.broker.protocol", "SASL_SSL")
            .set("sasl.mechanism.inter.broker.protocol", "PLAIN")
            .set("sasl.enabled.mechanisms", "PLAIN")
            .set("listener.name.sasl_ssl.plain.sasl.jaas.config", login)
            .set(key, "required")
            .start();
        let mut client = connect(broker.port, &world.authority, None).unwrap();
        let mechanism = SaslHandshakeRequest {
            mechanism: "PLAIN".into(),
        };
        let answer = client.call::<_, SaslHandshakeResponse>(1, &mechanism);
        assert_eq!(answer.is_ok(), expected, "{key}");
    }
}

/// As in Kafka: the principal comes from the SASL login, and the mapping rules apply only to clients without one.
#[test]
fn sasl_ssl_clients_need_no_matching_principal_mapping_rule() {
    let world = World::new();
    let login =
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"a\" password=\"a\" user_a=\"a\";";
    let broker = world
        .broker(&world.own())
        .set("listeners", "SASL_SSL://127.0.0.1:0")
        .set("security.inter.broker.protocol", "SASL_SSL")
        .set("sasl.mechanism.inter.broker.protocol", "PLAIN")
        .set("sasl.enabled.mechanisms", "PLAIN")
        .set("listener.name.sasl_ssl.plain.sasl.jaas.config", login)
        .set("listener.name.sasl_ssl.ssl.client.auth", "required")
        .set("ssl.principal.mapping.rules", "RULE:^CN=broker,.*$/broker/")
        .start();
    let bob = world.authority.sign("bob", &[]);
    let mut client = connect(broker.port, &world.authority, Some(&bob)).unwrap();
    client.handshake("PLAIN");
    assert_eq!(client.authenticate("\0a\0a").error_code, 0);
    client.metadata().unwrap();
}

#[test]
fn silent_and_plain_text_connections_delay_no_tls_client() {
    let world = World::new();
    let broker = world.broker(&world.own()).start();
    let silent: Vec<Client> = (0..50).map(|_| broker.client()).collect();
    let mut plain = broker.client();
    assert!(plain.metadata().is_err());
    let mut half = broker.client();
    half.stream.write_all(&[0x16, 3, 1, 0x40, 0, 1, 0, 0x3f]).unwrap();
    assert!(world.check_accepts(&broker, None));
    drop((silent, half));
    let (_, said) = broker.stop();
    assert_eq!(said.matches("does not use TLS").count(), 1, "{said}");
}

#[test]
fn data_after_a_tls_close_notify_is_ignored() {
    let world = World::new();
    let broker = world.broker(&world.own()).start();
    let mut client = connect(broker.port, &world.authority, None).unwrap();
    client.metadata().unwrap();
    let mut last = Vec::new();
    client.stream.conn.send_close_notify();
    client.stream.conn.write_tls(&mut last).unwrap();
    last.extend_from_slice(&[0x17; 1000]);
    client.stream.sock.write_all(&last).unwrap();
    // The broker closes the connection, too, with or without a TLS alert.
    let closed = client.stream.sock.read_to_end(&mut Vec::new());
    assert!(!closed.is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
}

#[test]
fn a_client_with_a_disabled_tls_version_is_refused_and_the_reason_is_logged() {
    let world = World::new();
    let broker = world
        .broker(&world.own())
        .set("ssl.enabled.protocols", "TLSv1.3")
        .start();
    let old = [&rustls::version::TLS12];
    let mut client = connect_in(&old, broker.port, &world.authority, None).unwrap();
    assert!(client.metadata().is_err());
    assert!(world.check_accepts(&broker, None));
    let (_, said) = broker.stop();
    assert_eq!(said.matches("ssl.enabled.protocols").count(), 1, "{said}");
}

#[test]
fn a_tls_client_on_a_plaintext_listener_is_logged() {
    let world = World::new();
    let broker = Start::on(world.folder.path()).start();
    assert!(!world.check_accepts(&broker, None));
    let (_, said) = broker.stop();
    assert_eq!(said.matches("the client uses TLS").count(), 1, "{said}");
}

/// The certificate that the broker presents.
fn shown(world: &World, broker: &Broker) -> Vec<u8> {
    let mut client = connect(broker.port, &world.authority, None).unwrap();
    client.metadata().unwrap();
    client.stream.conn.peer_certificates().unwrap()[0].to_vec()
}

#[test]
fn a_new_keystore_is_used_without_a_restart_unless_it_is_invalid() {
    const KEY: &str = "listener.name.ssl.ssl.keystore.location";
    let world = World::new();
    let own = world.own();
    let broker = world.broker(&own).start();
    let first = shown(&world, &broker);
    let mut client = connect(broker.port, &world.authority, None).unwrap();
    let mut set = |location: &str| client.set_config(BROKER, "1", KEY, location).unwrap();

    let garbage = world.folder.join("garbage.pem").display().to_string();
    std::fs::write(&garbage, "no key").unwrap();
    let renamed = world.authority.sign("other", &HOSTS).save(&world.folder, "renamed.pem");
    let fewer = world
        .authority
        .sign("broker", &["localhost"])
        .save(&world.folder, "fewer.pem");
    let unknown = Authority::new("other")
        .sign("broker", &HOSTS)
        .save(&world.folder, "unknown.pem");
    for wrong in [&garbage, &renamed, &fewer, &unknown, "/none"] {
        assert_eq!(set(wrong), 42, "{wrong}");
        assert_eq!(shown(&world, &broker), first, "{wrong}");
    }

    let next = world.authority.sign("broker", &HOSTS).save(&world.folder, "next.pem");
    assert_eq!(set(&next), 0);
    let await_other = |than: &[u8]| wait_for(|| shown(&world, &broker), |now| now != than);
    let second = await_other(&first);
    world.authority.sign("broker", &HOSTS).save(&world.folder, "next.pem");
    assert_eq!(set(&next), 0, "the same location again: the file is read again");
    await_other(&second);
    assert!(client.metadata().is_ok(), "who is there stays");
}

#[test]
fn a_dynamically_set_keystore_is_enough_for_a_restart() {
    const KEY: &str = "listener.name.ssl.ssl.keystore.location";
    let world = World::new();
    let own = world.own();
    let broker = world.broker(&own).start();
    assert!(broker.stop().0);
    let aside = format!("{own}.aside");
    std::fs::rename(&own, &aside).unwrap();
    let ended = world.broker(&own).run();
    let said = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert_eq!(ended.status.code(), Some(1), "{said}");
    assert!(said.contains("ssl.keystore.location"), "{said}");

    std::fs::rename(&aside, &own).unwrap();
    let broker = world.broker(&own).start();
    let next = world.authority.sign("broker", &HOSTS).save(&world.folder, "next.pem");
    let mut client = connect(broker.port, &world.authority, None).unwrap();
    assert_eq!(client.set_config(BROKER, "1", KEY, &next).unwrap(), 0);
    assert!(broker.stop().0);
    std::fs::remove_file(&own).unwrap();
    let broker = world.broker(&own).start();
    assert!(world.check_accepts(&broker, None));
}

#[test]
fn dynamic_keystore_and_truststore_settings_survive_a_restart() {
    let world = World::new();
    let next = Authority::new("next");
    let start = || {
        world
            .broker(&world.folder.join("own.pem").display().to_string())
            .set("ssl.client.auth", "required")
    };
    world.authority.sign("broker", &HOSTS).save(&world.folder, "own.pem");
    let broker = start().start();
    let [old, new] = [&world.authority, &next].map(|authority| authority.sign("client", &[]));
    let set = |authority: &Authority, shown: &Identity, key: &str, value: &str| {
        let mut client = connect(broker.port, authority, Some(shown)).unwrap();
        let key = format!("listener.name.ssl.ssl.{key}");
        assert_eq!(client.set_config(BROKER, "1", &key, value).unwrap(), 0, "{key}");
    };
    let both = format!("{}{}", world.authority.certificate, next.certificate);
    let signed = next.sign("broker", &HOSTS).save(&world.folder, "next.pem");
    set(&world.authority, &old, "truststore.certificates", &both);
    set(&world.authority, &old, "keystore.location", &signed);
    set(&next, &new, "truststore.certificates", &next.certificate);
    assert!(broker.stop().0);

    let broker = start().start();
    let is_served = |authority: &Authority, shown: &Identity| {
        let client = connect(broker.port, authority, Some(shown));
        client.and_then(|mut client| client.metadata()).is_ok()
    };
    assert!(is_served(&next, &new));
    assert!(!is_served(&next, &old) && !is_served(&world.authority, &old));
}

#[test]
fn a_broker_without_its_keystore_sends_no_plaintext_to_the_controller() {
    let world = World::new();
    let own = world.own();
    // A fake controller that accepts all data and never answers.
    let controller = TcpListener::bind("127.0.0.1:0").unwrap();
    roles::format(world.folder.path(), 1, roles::CLUSTER, &["data"]);
    let run = || {
        let broker = roles::broker(world.broker(&own), 1, controller.local_addr().unwrap().port());
        let broker = broker.set("listener.security.protocol.map", "CONTROLLER:SSL,SSL:SSL");
        let ended = broker.set("initial.broker.registration.timeout.ms", "2000").run();
        assert_eq!(ended.status.code(), Some(1), "{ended:?}");
        String::from_utf8_lossy(&ended.stderr).into_owned()
    };
    run();
    std::fs::remove_file(&own).unwrap();
    let said = run();
    controller.set_nonblocking(true).unwrap();
    let mut first = [0];
    let said_to_it: Vec<u8> = std::iter::from_fn(|| controller.accept().ok())
        .map(|(mut stream, _)| stream.read(&mut first).map_or(0, |_| first[0]))
        .collect();
    const HANDSHAKE_OF_TLS: u8 = 22;
    assert!(!said_to_it.is_empty());
    assert!(
        said_to_it.iter().all(|byte| *byte == HANDSHAKE_OF_TLS),
        "{said_to_it:?}"
    );
    assert!(said.lines().last().unwrap().contains("ssl.keystore.location"), "{said}");
}

#[test]
fn the_error_for_an_invalid_tls_setting_names_the_setting() {
    let world = World::new();
    let own = world.own();
    for (key, value) in [
        ("ssl.keystore.location", "/none"),
        ("ssl.truststore.certificates", "-secret-"),
        ("ssl.cipher.suites", "TLS_FOO"),
        ("ssl.enabled.protocols", "TLSv9"),
        ("ssl.principal.mapping.rules", "RULE:x"),
    ] {
        let ended = world.broker(&own).set(key, value).run();
        let said = String::from_utf8_lossy(&ended.stderr).into_owned();
        assert_eq!(ended.status.code(), Some(1), "{said}");
        let said: Vec<&str> = said.lines().filter(|line| line.contains(key)).collect();
        assert_eq!(said.len(), 1, "{key}: {said:?}");
        assert!(!said[0].contains("-secret-"), "{said:?}");
    }
}

#[test]
fn tools_use_the_tls_settings_of_their_properties_file() {
    let world = World::new();
    let own = world
        .authority
        .sign("broker", &["localhost"])
        .save(&world.folder, "broker.pem");
    let broker = world.broker(&own).set("ssl.client.auth", "required").start();
    let alice = world.authority.sign("alice", &[]).save(&world.folder, "alice.pem");
    let trust = world.folder.join("trust.pem");
    std::fs::write(&trust, &world.authority.certificate).unwrap();
    let run = |host: &str, more: &str| {
        let file = world.folder.join("client.properties");
        let trust = trust.display();
        let text = format!(
            "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={trust}\nssl.keystore.type=PEM\n\
             ssl.keystore.location={alice}\ndefault.api.timeout.ms=3000\n{more}\n"
        );
        std::fs::write(&file, text).unwrap();
        let server = format!("{host}:{}", broker.port);
        let tool = Start::bare()
            .argument("topics")
            .argument("--bootstrap-server")
            .argument(&server);
        let file = file.display().to_string();
        tool.argument("--command-config")
            .argument(&file)
            .argument("--list")
            .run()
    };
    assert!(run("localhost", "").status.success());
    let other_name = run("127.0.0.1", "");
    assert!(!other_name.status.success());
    let said = String::from_utf8_lossy(&other_name.stderr).into_owned();
    assert!(said.contains("ssl.endpoint.identification.algorithm"), "{said}");
    assert!(
        run("127.0.0.1", "ssl.endpoint.identification.algorithm=")
            .status
            .success()
    );
}

#[test]
fn a_certificate_that_has_expired_can_be_replaced() {
    let authority = Authority::new("authority");
    let listener = |year, among_peers| {
        let Identity { key, certificate } = authority.sign_until("broker", &HOSTS, year);
        let store = Store {
            kind: "PEM".into(),
            location: None,
            password: None,
        };
        let settings = TlsSettings {
            keystore: store.clone(),
            key_location: None,
            key: Some(key),
            chain: Some(certificate),
            key_password: None,
            truststore: store,
            certificates: Some(authority.certificate.clone()),
            protocols: Vec::new(),
            suites: Vec::new(),
            client_auth: ClientAuth::Required,
            checks_names: true,
            rules: Rules::parse("DEFAULT").unwrap(),
            allows_other_names: false,
            allows_other_alternatives: false,
        };
        vec![ListenerTls {
            listener: "SSL".into(),
            settings,
            opened: true,
            among_peers,
            of_controllers: false,
        }]
    };
    // A node would not start with it, so the first load skips the check between nodes.
    let stores = Stores::default();
    assert_eq!(stores.follow(listener(2020, false), false), [""; 0]);
    assert_eq!(stores.follow(listener(2021, true), true).len(), 1);
    assert_eq!(stores.follow(listener(4000, true), true), [""; 0]);
}
