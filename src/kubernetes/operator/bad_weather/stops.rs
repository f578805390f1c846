//! What admission has to say about a stop of all brokers.

use ferrymq_api::ConditionType;
use serde_json::json;
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    refusal, says, under,
};

#[tokio::test(start_paused = true)]
async fn brokers_are_stopped_unless_a_dry_run_shows_that_their_claims_would_be_deleted() {
    let when_scaled = "/spec/persistentVolumeClaimRetentionPolicy/whenScaled";
    let side_effects = refusal(400, "admission webhook \"old.example\" does not support dry run");
    for afterwards in [Weather::Fine, Weather::RefusesDryRuns(side_effects)] {
        let server = ApiServer::new(Weather::Fine);
        let pods = || server.object("statefulsets/orders").unwrap()["spec"]["replicas"].clone();
        under(&server, async {
            sleep(MINUTE).await;
            server.set(Weather::Reverts("statefulsets", when_scaled, json!("Delete")));
            server.ask_for("replicas", json!(0));
            sleep(2 * MINUTE).await;
            assert_eq!(pods(), 3, "every claim is deleted");
            let (why, _, sentence) = says(&server, ConditionType::Stalled);
            assert!(why == "Overwritten" && sentence.contains("whenScaled"), "{why}: {sentence}");
            assert_eq!(says(&server, ConditionType::Ready).0, why, "the brokers run on");
            server.set(afterwards.clone());
            sleep(2 * MINUTE).await;
            assert_eq!(pods(), 0, "{afterwards:?}");
            assert_eq!(says(&server, ConditionType::Ready).0, "ScaledToZero");
        })
        .await;
    }
}
