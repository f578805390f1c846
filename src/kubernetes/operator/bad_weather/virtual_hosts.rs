//! What a broker is told of `spec.virtualHosts`, and what the status says of it.

use std::sync::{Arc, Mutex};

use ferrymq_admin_api::{
    AdminError, InMemoryCall, Phase, PolicyView, Reason as Refusal, VirtualHostSet, VirtualHostView, routes,
};
use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    MINUTE,
    api_server::{ApiServer, Weather},
    told::with_broker,
};
use crate::fixture::{node, shard, view};

#[derive(Default)]
struct Broker {
    hosts: Vec<VirtualHostView>,
    calls: usize,
    puts: usize,
    is_old: bool,
}

impl Broker {
    fn answer(&mut self, call: &InMemoryCall) -> Option<Value> {
        match call.route {
            routes::NODE => Some(json!(node(0, Phase::Serving, Some("c")))),
            routes::CLUSTER => Some(json!(view(vec![shard(0, &[1, 2, 3], &[1, 2, 3])]))),
            routes::USERS_AFTER => Some(json!({"users": []})),
            routes::USERS => Some(json!({"stamp": "s"})),
            routes::VIRTUAL_HOSTS if self.is_old => Some(json!(AdminError::new(Refusal::NotFound, "no such call"))),
            routes::VIRTUAL_HOSTS => {
                self.calls += 1;
                Some(if call.method == Method::PUT { self.put(&call.body) } else { json!(self.hosts) })
            }
            _ => None,
        }
    }

    fn put(&mut self, body: &[u8]) -> Value {
        self.puts += 1;
        let set: VirtualHostSet = serde_json::from_slice(body).unwrap();
        if set.hosts.iter().flat_map(|host| &host.policies).any(|policy| policy.pattern == "(") {
            return json!(AdminError::new(Refusal::Invalid, "a group is not closed"));
        }
        self.hosts.clear();
        for wanted in set.hosts {
            let policies = wanted.policies.into_iter().map(|policy| PolicyView { policy, managed: true }).collect();
            self.hosts.push(VirtualHostView { host: wanted.host, managed: true, queues: 0, policies });
        }
        json!(self.hosts)
    }
}

fn hosts(pattern: &str, expires: &str) -> Value {
    json!([{"name": "shop", "policies": [{"name": "unused", "pattern": pattern, "expires": expires}]}])
}

#[tokio::test(start_paused = true)]
async fn virtual_hosts_are_put_when_they_differ_and_cost_nothing_where_there_are_none() {
    let server = ApiServer::new(Weather::Fine);
    server.keep_formed(|_| {});
    let shared = Arc::new(Mutex::new(Broker::default()));
    let of_broker = Arc::clone(&shared);
    let broker = || shared.lock().unwrap();
    let reason = |kind: &str| {
        let cluster = server.cluster();
        let found = cluster["status"]["conditions"].as_array().unwrap().iter().find(|it| it["type"] == kind);
        found.map_or(Value::Null, |it| it["reason"].clone())
    };
    let edit = async |hosts: Value| {
        server.ask_for("virtualHosts", hosts);
        sleep(2 * MINUTE).await;
        reason("VirtualHostsInSync")
    };
    let story = async {
        assert_eq!((broker().calls, reason("VirtualHostsInSync")), (0, Value::Null));
        let pods = || server.object("statefulsets/orders").unwrap()["spec"].clone();
        let before = pods();

        broker().is_old = true;
        assert_eq!(edit(hosts("a", "1h")).await, "BrokersTooOld");
        broker().is_old = false;
        assert_eq!(edit(hosts("a", "1h")).await, "Declared");
        assert_eq!(broker().puts, 1);
        assert_eq!(pods(), before);

        broker().hosts[0].policies.clear();
        sleep(MINUTE).await;
        assert_eq!(broker().hosts[0].policies.len(), 1, "a policy that somebody deleted is put back");

        for wrong in [hosts("a", "0s"), hosts("(", "1h")] {
            assert_eq!(edit(wrong).await, "Invalid");
            assert_eq!(reason("Stalled"), "Invalid");
            assert_ne!(reason("Ready"), "Invalid", "the brokers are looked after as before");
        }
        assert!(broker().puts < 12, "a refused set is put less and less often");

        assert_eq!(edit(json!([])).await, Value::Null);
        assert!(broker().hosts.is_empty());
        let calls = broker().calls;
        sleep(MINUTE).await;
        assert_eq!(broker().calls, calls);
    };
    with_broker(&server, move |call| of_broker.lock().unwrap().answer(call), story).await;
}
