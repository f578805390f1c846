//! What the admin port of a whole broker hands on of a topic's declaration.

use ferrymq_admin_api::{Reason, TopicDeclaration};
use serde_json::json;
use tokio::time::timeout;

use crate::{ANYWHERE, PATIENCE, admin, cluster};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_queue_stays_of_which_a_declaration_says_that_it_moves() {
    timeout(PATIENCE, async {
        let directory = tempfile::tempdir().unwrap();
        let running = cluster(directory.path(), ANYWHERE, 1).await.remove(0);
        let admin = admin(&running);
        let with_it = json!({"virtualHost": "/", "name": "giver", "owner": {"name": "o", "uid": "o"},
            "adoption": "Refuse", "exchangeType": "fanout", "queues": [{"name": "moved", "routingKeys": [""]}]});
        let with_it: TopicDeclaration = serde_json::from_value(with_it).unwrap();
        admin.declare_topic(&with_it).await.unwrap();
        let without = TopicDeclaration { queues: Vec::new(), moving: vec!["moved".to_owned()], ..with_it.clone() };
        admin.declare_topic(&without).await.unwrap();
        // One that was deleted would be made anew: this one would have to be adopted.
        let refused = admin.declare_topic(&with_it).await.unwrap_err();
        assert_eq!(refused.refusal().map(|refusal| refusal.reason), Some(Reason::Incompatible), "{refused}");
        running.stop().await;
    })
    .await
    .unwrap();
}
