use super::*;
use crate::store::PART_BYTES;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const KEY_ID: (&str, &str) = ("AWS_ACCESS_KEY_ID", "hidden-id");
const SECRET: (&str, &str) = ("AWS_SECRET_ACCESS_KEY", "hidden-key");

fn bucket() -> Bucket {
    Bucket {
        name: "tier".into(),
        prefix: "some prefix/".into(),
        ..Bucket::default()
    }
}

fn open(variables: &[(&str, &str)]) -> Result<S3Store, String> {
    builder::build(
        &bucket(),
        &variables
            .iter()
            .map(|&(name, value)| (name.into(), value.into()))
            .collect(),
    )
}

/// Answers each request with this error, and echoes the request in it.
async fn refusing_store(status: u16, code: &'static str) -> S3Store {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    ottla_system::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let mut socket = BufReader::new(socket);
            let mut request = String::new();
            while socket.read_line(&mut request).await.unwrap() > 2 {}
            let response = format!("HTTP/1.0 {status} No\r\n\r\n<Error><Code>{code}</Code>{request}</Error>");
            socket.write_all(response.as_bytes()).await.unwrap();
        }
    });
    open(&[
        KEY_ID,
        SECRET,
        ("AWS_SESSION_TOKEN", "hidden-token"),
        ("AWS_ENDPOINT_URL", &url),
    ])
    .unwrap()
}

#[tokio::test]
async fn errors_are_one_clear_line_without_secrets() {
    for (status, code, expected) in [
        (403, "SignatureDoesNotMatch", "the credentials are wrong"),
        (404, "NoSuchBucket", "the bucket does not exist"),
        (404, "from a proxy", "HTTP 404"),
        (200, "InternalError", "no valid response"),
    ] {
        let store = refusing_store(status, code).await;
        for error in [
            store.size("a").await.err(),
            store.get("a", 0..1).await.err(),
            store.upload("a").await.err(),
        ] {
            let Some(StoreError::Unavailable(text)) = error else {
                panic!("{code}: {error:?}")
            };
            assert!(
                text.contains(expected) && !text.contains("hidden") && !text.contains('\n'),
                "{text}"
            );
        }
    }
}

#[tokio::test]
async fn aborting_uploads_needs_no_permission() {
    assert_eq!(
        refusing_store(403, "AccessDenied").await.abort_uploads("a").await,
        Ok(())
    );
}

#[test]
fn the_environment_chooses_the_endpoint() {
    for (variable, expected) in [
        (
            ("AWS_REGION", "eu-west-1"),
            Some("https://tier.s3.eu-west-1.amazonaws.com"),
        ),
        (
            ("AWS_ENDPOINT_URL_S3", "http://store:9000/"),
            Some("http://store:9000/tier"),
        ),
        (("AWS_ENDPOINT_URL", "store:9000"), None),
        (("AWS_ENDPOINT_URL", "http://user:password@store"), None),
    ] {
        assert_eq!(
            open(&[KEY_ID, SECRET, variable])
                .ok()
                .map(|store| store.bucket_url)
                .as_deref(),
            expected
        );
    }
}

#[tokio::test]
async fn the_environment_comes_before_the_credentials_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let profile = |name| format!("[{name}]\naws_access_key_id = {name}\naws_secret_access_key=s\n");
    std::fs::write(&file, profile("default") + &profile("other")).unwrap();
    let file = ("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap());
    for (variables, expected) in [
        (&[file][..], "default"),
        (&[file, ("AWS_PROFILE", "other")], "other"),
        (&[file, KEY_ID, SECRET], KEY_ID.1),
    ] {
        assert_eq!(open(variables).unwrap().credentials().await.unwrap().key_id, expected);
    }
    assert!(open(&[file, ("AWS_PROFILE", "missing")]).is_err());
}

#[tokio::test]
#[ignore = "needs a server with an empty bucket `tier`, and the AWS_ variables for it"]
async fn a_real_server_keeps_the_contract() {
    let store = S3Store::open(&bucket()).unwrap();
    crate::store::tests::check_contract(&store).await;
    let (mut aborted, mut other) = (store.upload("u/a").await.unwrap(), store.upload("u/ab").await.unwrap());
    aborted.write(vec![1; PART_BYTES].into()).await.unwrap();
    other.write(vec![1; PART_BYTES].into()).await.unwrap();
    store.abort_uploads("u/a").await.unwrap();
    assert!(aborted.finish().await.is_err());
    other.finish().await.unwrap();
    store.delete("u/ab").await.unwrap();
}
