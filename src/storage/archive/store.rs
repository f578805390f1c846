//! Configures `object_store` for each kind of location.

use std::{sync::Arc, time::Duration};

use object_store::{
    Certificate, ClientOptions, ObjectStore, RetryConfig, aws::AmazonS3Builder, azure::MicrosoftAzureBuilder,
    gcp::GoogleCloudStorageBuilder, local::LocalFileSystem, prefix::PrefixStore,
};

use crate::ArchiveLocation;

/// The timeout for connecting to a store.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// The timeout of a small request, and how long any request is retried before the caller gets the error.
pub(crate) const REQUEST_WITHIN: Duration = Duration::from_secs(30);
/// The number of retries, within about half a second, before the caller gets the error.
const RETRIES: usize = 3;

/// Builds the client for `place`. `request_within` limits each request, including its upload and download. Without it,
/// the caller must enforce a timeout.
pub(crate) fn store_of(
    place: &ArchiveLocation,
    request_within: Option<Duration>,
) -> object_store::Result<Arc<dyn ObjectStore>> {
    let retry = RetryConfig { max_retries: RETRIES, retry_timeout: REQUEST_WITHIN, ..RetryConfig::default() };
    let client = ClientOptions::new().with_connect_timeout(CONNECT_WITHIN);
    let client = match request_within {
        Some(limit) => client.with_timeout(limit),
        None => client.with_timeout_disabled(),
    };
    // Use bundled root certificates, which also work on a machine that has none, such as the container image.
    let mut client = client.with_no_system_certificates(true);
    for authority in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
        client = client.with_root_certificate(Certificate::from_der(authority)?);
    }
    match place {
        // Sync, so that an acknowledged write survives a power loss.
        ArchiveLocation::Directory { path } => Ok(Arc::new(LocalFileSystem::new_with_prefix(path)?.with_fsync(true))),
        ArchiveLocation::S3 { bucket, prefix, endpoint, region, credentials, authorities } => {
            for authority in Certificate::from_pem_bundle(authorities.as_deref().unwrap_or_default().as_bytes())? {
                client = client.with_root_certificate(authority);
            }
            // Other settings in the environment, such as another session's token, apply only to the environment's own
            // credentials.
            let mut builder = match credentials {
                Some((access_key, secret)) => {
                    AmazonS3Builder::new().with_access_key_id(access_key).with_secret_access_key(secret.shown())
                }
                None => AmazonS3Builder::from_env(),
            };
            // Objects are deleted one at a time, and not every store supports bulk deletes.
            builder = builder.with_bucket_name(bucket).with_retry(retry).with_disable_bulk_delete(true);
            let plain = endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http:"));
            builder = builder.with_client_options(client.with_allow_http(plain));
            if let Some(endpoint) = endpoint {
                builder = builder.with_endpoint(endpoint);
            }
            if let Some(region) = region {
                builder = builder.with_region(region);
            }
            Ok(below(builder.build()?, prefix))
        }
        ArchiveLocation::Gcs { bucket, prefix, service_account } => {
            let builder = match service_account {
                Some(account) => GoogleCloudStorageBuilder::new().with_service_account_key(account.shown()),
                None => GoogleCloudStorageBuilder::from_env(),
            };
            let builder = builder.with_bucket_name(bucket).with_client_options(client).with_retry(retry);
            Ok(below(builder.build()?, prefix))
        }
        ArchiveLocation::Azure { account, container, prefix, access_key } => {
            let builder = match access_key {
                Some(key) => MicrosoftAzureBuilder::new().with_access_key(key.shown()),
                None => MicrosoftAzureBuilder::from_env(),
            };
            let builder = builder.with_account(account).with_container_name(container);
            let builder = builder.with_client_options(client).with_retry(retry);
            Ok(below(builder.build()?, prefix))
        }
    }
}

fn below(store: impl ObjectStore, prefix: &str) -> Arc<dyn ObjectStore> {
    if prefix.is_empty() { Arc::new(store) } else { Arc::new(PrefixStore::new(store, prefix)) }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use bytes::Bytes;
    use tokio::{
        io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, copy, sink},
        join,
        net::TcpListener,
        time::{pause, resume, sleep},
    };

    use super::*;
    use crate::{Destination, Put, Secret, Trouble};

    const LARGE: usize = 16 << 20;

    /// A destination that speaks S3, and where its requests arrive.
    async fn store() -> (Destination, TcpListener) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let place = ArchiveLocation::S3 {
            bucket: "backups".to_owned(),
            prefix: "shop".to_owned(),
            endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
            region: None,
            credentials: Some(("ferry".to_owned(), Secret::new("secret".to_owned()))),
            authorities: None,
        };
        (Destination::open(place).unwrap(), listener)
    }

    /// Answers one request with so many bytes, and gives its head. The end of the answer comes after so many seconds.
    async fn answer(listener: &TcpListener, bytes: usize, seconds: u64) -> String {
        let mut socket = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(socket.read_line(&mut head).await.unwrap(), 0, "{head}");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let length: u64 = length.map_or(0, |length| length.parse().unwrap());
        copy(&mut (&mut socket).take(length), &mut sink()).await.unwrap();
        let fields = "etag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nconnection: close";
        let mut whole = format!("HTTP/1.1 200 OK\r\n{fields}\r\ncontent-length: {bytes}\r\n\r\n").into_bytes();
        whole.resize(whole.len() + bytes, 0);
        let (most, end) = whole.split_at(whole.len() - 1);
        socket.write_all(most).await.unwrap();
        // Only for this: a paused clock does not wait for sockets.
        pause();
        sleep(Duration::from_secs(seconds)).await;
        resume();
        // Who asked may have given up.
        let _ = socket.write_all(end).await;
        head
    }

    #[tokio::test]
    async fn an_object_is_deleted_by_the_request_that_every_store_knows() {
        let (destination, listener) = store().await;
        let (deleted, head) = join!(destination.delete("part"), answer(&listener, 0, 0));
        assert!(head.starts_with("DELETE /backups/shop/part "), "{head}");
        deleted.unwrap();
    }

    #[tokio::test]
    async fn a_large_object_may_take_minutes_to_be_written_and_read() {
        let (destination, listener) = store().await;
        let (put, _) = join!(destination.put_new("part", Bytes::from(vec![0; LARGE])), answer(&listener, 0, 150));
        assert_eq!(put.unwrap(), Put::Written);
        let (object, _) = join!(destination.get("part"), answer(&listener, LARGE, 150));
        assert_eq!(object.unwrap().len(), LARGE);
    }

    #[tokio::test]
    async fn a_store_that_falls_silent_is_given_up_after_half_a_minute_unless_much_is_under_way() {
        let (destination, listener) = store().await;
        for (bytes, seconds) in [(0, 31), (2 << 20, 31), (LARGE, 241)] {
            let put = destination.put_new("part", Bytes::from(vec![0; bytes]));
            let (put, _) = join!(put, answer(&listener, 0, seconds));
            assert_eq!(put.unwrap_err().trouble, Trouble::Failed, "{bytes} bytes");
        }
        for (bytes, seconds) in [(0, 31), (LARGE, 241)] {
            let (object, _) = join!(destination.get("part"), answer(&listener, bytes, seconds));
            assert_eq!(object.map(drop).unwrap_err().trouble, Trouble::Failed, "{bytes} bytes");
        }
    }
}
