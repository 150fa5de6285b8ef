use super::*;

const ON: &str = "remote.log.storage.system.enable=true";
const URL: &str = "ottla.remote.storage.url=file:///tier";

fn read(properties: &str) -> Result<Option<Settings>, String> {
    let pairs = properties.split_whitespace().filter_map(|pair| pair.split_once('='));
    let given = pairs.map(|(key, value)| (key.into(), value.into())).collect();
    Settings::read(&BrokerConfig::from_properties(&given).unwrap()).map_err(|error| error.to_string())
}

fn aiven(backend: &str) -> String {
    format!("{ON} {STORAGE_CLASS}={AIVEN} rsm.config.storage.backend.class={backend}")
}

#[test]
fn the_class_chooses_the_layout() {
    assert!(read("").unwrap().is_none());
    for (properties, layout) in [
        (URL.into(), Layout::default()),
        (format!("{URL} {STORAGE_CLASS}={LOCAL}"), Layout::LocalTieredStorage),
        (
            format!("{ON} {STORAGE_CLASS}={LOCAL} remote.log.storage.manager.impl.prefix=x. x.dir=/tier"),
            Layout::LocalTieredStorage,
        ),
        (
            aiven(AIVEN_FOLDER) + " rsm.config.storage.root=/tier rsm.config.key.prefix=a/b- rsm.config.chunk.size=9",
            Layout::Aiven {
                prefix: "a/b-".into(),
                chunk_bytes: 9,
            },
        ),
    ] {
        let settings = read(&properties).unwrap().unwrap();
        assert_eq!(settings.location.to_string(), "file:///tier");
        assert_eq!((settings.layout, settings.ignored), (layout, vec![]));
    }
}

#[test]
fn what_ottla_lacks_is_an_error() {
    for (properties, expected) in [
        (ON.into(), "has no store"),
        (aiven("GcsStorage"), "GcsStorage"),
        (aiven(AIVEN_S3), "bucket.name"),
        (format!("{URL} {STORAGE_CLASS}=Other"), "Other"),
        (format!("{URL} remote.log.metadata.manager.class.name=Other"), "Other"),
        (format!("{URL} rsm.config.compression.enabled=true"), "compression"),
        (format!("{URL} rsm.config.encryption.enabled=true"), "encryption"),
        (format!("{URL} rsm.config.segment.format=iceberg"), "iceberg"),
        (format!("{URL} rsm.config.key.prefix=../"), "key.prefix"),
        (format!("{URL} rsm.config.password=hidden"), "rsm.config.password"),
        (format!("{URL} {REMOTE_STORAGE_MEMORY}=1000"), "at least"),
        (
            format!("{REMOTE_STORAGE_URL}=s3://id:hidden@bucket"),
            "without credentials",
        ),
    ] {
        let error = read(&properties).unwrap_err();
        assert!(error.contains(expected) && !error.contains("hidden"), "{error}");
    }
}

#[test]
fn tuning_of_the_plugins_is_ignored() {
    let keys = [
        "rsm.config.fetch.chunk.cache.size",
        "rlmm.config.remote.log.metadata.producer.acks",
    ];
    let settings = read(&format!("{URL} {}=1", keys.join("=1 "))).unwrap().unwrap();
    assert_eq!(settings.ignored, keys);
}

#[test]
fn the_metadata_topic_fits_the_cluster() {
    for (property, expected) in [
        ("", (1, 1)),
        ("offsets.topic.replication.factor=5", (3, 2)),
        ("rlmm.config.remote.log.metadata.topic.replication.factor=2", (2, 1)),
    ] {
        let topic = read(&format!("{URL} {property}")).unwrap().unwrap().metadata_topic;
        assert_eq!((topic.replication_factor, topic.min_isr), expected);
    }
}

#[test]
fn s3_needs_its_feature_and_shows_no_secret() {
    let keys = " rsm.config.storage.s3.bucket.name=b rsm.config.storage.aws.access.key.id=hidden \
                rsm.config.storage.aws.secret.access.key=hidden";
    let shown = format!("{:?}", read(&(aiven(AIVEN_S3) + keys)));
    let expected = if cfg!(feature = "s3") {
        "s3://b/"
    } else {
        "--features s3"
    };
    assert!(shown.contains(expected) && !shown.contains("hidden"), "{shown}");
}
