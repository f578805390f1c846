//! How the library is set up for each kind of place.

use std::{sync::Arc, time::Duration};

use object_store::{
    Certificate, ClientOptions, ObjectStore, RetryConfig, aws::AmazonS3Builder, azure::MicrosoftAzureBuilder,
    gcp::GoogleCloudStorageBuilder, local::LocalFileSystem, prefix::PrefixStore,
};

use crate::Place;

/// How long a connection to a store may take.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// How long one request may take, and how long it may be tried again before whoever called is told.
const REQUEST_WITHIN: Duration = Duration::from_secs(30);
/// How often a request is tried again, within half a second or so, before whoever called is told.
const RETRIES: usize = 3;

pub(crate) fn store_of(place: &Place) -> object_store::Result<Arc<dyn ObjectStore>> {
    let retry = RetryConfig { max_retries: RETRIES, retry_timeout: REQUEST_WITHIN, ..RetryConfig::default() };
    let client = ClientOptions::new().with_connect_timeout(CONNECT_WITHIN).with_timeout(REQUEST_WITHIN);
    // Also where the machine has no list of authorities, as in the image.
    let mut client = client.with_no_system_certificates(true);
    for authority in webpki_root_certs::TLS_SERVER_ROOT_CERTS {
        client = client.with_root_certificate(Certificate::from_der(authority)?);
    }
    match place {
        // Synced: what is said to be written is there after a loss of power.
        Place::Directory { path } => Ok(Arc::new(LocalFileSystem::new_with_prefix(path)?.with_fsync(true))),
        Place::S3 { bucket, prefix, endpoint, region, credentials, authorities } => {
            for authority in Certificate::from_pem_bundle(authorities.as_deref().unwrap_or_default().as_bytes())? {
                client = client.with_root_certificate(authority);
            }
            // What the environment has besides, such as the token of another session, belongs to its own credentials only.
            let mut builder = match credentials {
                Some((access_key, secret)) => {
                    AmazonS3Builder::new().with_access_key_id(access_key).with_secret_access_key(secret.shown())
                }
                None => AmazonS3Builder::from_env(),
            };
            builder = builder.with_bucket_name(bucket).with_retry(retry);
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
        Place::Gcs { bucket, prefix, service_account } => {
            let builder = match service_account {
                Some(account) => GoogleCloudStorageBuilder::new().with_service_account_key(account.shown()),
                None => GoogleCloudStorageBuilder::from_env(),
            };
            let builder = builder.with_bucket_name(bucket).with_client_options(client).with_retry(retry);
            Ok(below(builder.build()?, prefix))
        }
        Place::Azure { account, container, prefix, access_key } => {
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
