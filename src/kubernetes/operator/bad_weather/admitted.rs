//! A policy of admission that changes the template of the brokers' pods each time that the StatefulSet is written.

use std::sync::Arc;

use ferrymq_api::{ConditionType, MessageQueue, Reason};
use serde_json::json;
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    says, under,
};
use crate::{
    fixture::context_with_client,
    message_queue::{dereference, recipe, reconcile},
};

const SET: &str = "/apis/apps/v1/namespaces/shop/statefulsets/orders";
const IMAGE: &str = "/spec/template/spec/containers/0/image";
const MIRRORED: &str = "mirror.example/ferrymq:1";

fn with_mirror() -> Arc<ApiServer> {
    ApiServer::new(Weather::Reverts("statefulsets", IMAGE, json!(MIRRORED)))
}

#[tokio::test(start_paused = true)]
async fn an_image_that_admission_takes_from_a_mirror_holds_nothing_up() {
    let server = with_mirror();
    under(&server, async {
        sleep(10 * MINUTE).await;
        let (why, held, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!(held, "False", "nothing is ever done for this cluster, not even formed: {why}: {sentence}");
        let writes = server.writes_of("statefulsets");
        assert!(writes < 3, "{writes} writes of what comes out the same each time");

        let mut set = server.object(SET).unwrap();
        *set.pointer_mut(IMAGE).unwrap() = json!("ferrymq:by-hand");
        server.keep(SET, set);
        sleep(MINUTE).await;
        assert_eq!(server.object(SET).unwrap().pointer(IMAGE), Some(&json!(MIRRORED)), "it is put back as ever");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn trials_go_by_the_image_that_was_written_also_after_a_restart_of_the_operator() {
    let server = with_mirror();
    for _ in 0..2 {
        let context = Arc::new(context_with_client(server.client()));
        let cluster: Arc<MessageQueue> = Arc::new(serde_json::from_value(server.cluster()).unwrap());
        Box::pin(reconcile(Arc::clone(&cluster), Arc::clone(&context))).await.unwrap();
        let set = dereference::read(&cluster, &context).await.unwrap().stateful_set.unwrap();
        assert_eq!(recipe::image(&set.spec.unwrap().template), Some("ferrymq:1"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_template_that_keeps_messages_elsewhere_than_on_the_volume_is_not_taken() {
    let mount = "/spec/template/spec/containers/0/volumeMounts/0/name";
    let server = ApiServer::new(Weather::Reverts("statefulsets", mount, json!("scratch")));
    under(&server, async {
        sleep(10 * MINUTE).await;
        let (why, held, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!((why.as_str(), held.as_str()), (Reason::Overwritten.as_str(), "True"), "{sentence}");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_has_claims_go_with_the_stateful_set_is_told_with_its_danger() {
    let when_deleted = "/spec/persistentVolumeClaimRetentionPolicy/whenDeleted";
    let server = ApiServer::new(Weather::Reverts("statefulsets", when_deleted, json!("Delete")));
    under(&server, async {
        sleep(10 * MINUTE).await;
        let (why, _, sentence) = says(&server, ConditionType::Stalled);
        assert_eq!(why, Reason::Overwritten.as_str(), "{sentence}");
        assert!(sentence.contains("would delete every claim") && sentence.contains("whenDeleted"), "{sentence}");
    })
    .await;
}
