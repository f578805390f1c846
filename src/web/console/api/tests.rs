use ferrymq_overseer::{
    Binding, Destination, Error, Exchange, Listing, Query, Queue, QueueFigures, Sample, Scope, Table,
};
use serde_json::{Value, json};

use super::{
    bindings::properties_key,
    definitions::Exported,
    list::ListOptions,
    openapi,
    queues::{self, Need},
    rates::History,
    route,
    routes::ROUTES,
    source::{Batch, Source},
};
use crate::Fields;

fn segments(path: &str) -> Vec<String> {
    path.split('/').map(str::to_owned).collect()
}

#[test]
fn every_route_is_reached_and_described() {
    let document = openapi::document("1.0.0");
    for route in ROUTES {
        for path in route.paths {
            let (found, pattern) = route::find(route.method, &segments(path)).unwrap();
            assert!(std::ptr::eq(found, route) && pattern == *path, "{pattern} hides {path}");
            assert_eq!(
                document["paths"][format!("/api/{path}")][route.method.to_lowercase()]["summary"],
                route.summary
            );
        }
    }
    assert_eq!(route::methods(&segments("exchanges/v//publish")), ["POST"]);
    assert!(route::methods(&segments("overview/more")).is_empty());
}

#[test]
fn the_documentation_has_the_table_of_routes() {
    let mut table = String::from("|---|---|---|---|\n");
    for route in ROUTES {
        let paths = route.paths.join("`, `");
        table.push_str(&format!("| {} | `{paths}` | {} | {} |\n", route.method, route.role.tag(), route.summary));
    }
    let page = include_str!("../../../../docs/management-api.md");
    assert!(page.ends_with(&table), "docs/management-api.md must end with:\n{table}");
}

/// Has `count` numbered rows, and fails from row `fails_at` on.
fn numbers(count: usize, fails_at: usize) -> Source {
    Box::new(move |query: Query| {
        Box::pin(async move {
            let from = query.after.map_or(query.offset, |after| after.parse::<usize>().unwrap());
            if from >= fails_at {
                return Err(Error::Unavailable("no leader".to_owned()));
            }
            let (to, total) = (count.min(from + query.limit), count as u64);
            let (rows, next) = ((from..to).collect::<Vec<usize>>(), (to < count).then(|| to.to_string()));
            let listing = Listing { rows, total, matching: total, next, silent: Vec::new() };
            Ok(Batch::new(listing, |n: usize| Some(json!({ "name": format!("row-{n}"), "a": { "n": n, "z": 0 } }))))
        })
    })
}

/// Returns the body, or `None` if it was cut off.
async fn listed(query: &str, source: Source) -> Result<Option<Value>, Error> {
    let options = ListOptions::parse(&Fields::parse(query.as_bytes()), Scope::All)?;
    let is_sorted = options.is_unordered();
    let body = options.answer(source, is_sorted).await?.into_body();
    Ok(axum::body::to_bytes(body, usize::MAX).await.ok().map(|bytes| serde_json::from_slice(&bytes).unwrap()))
}

async fn body(query: &str, count: usize) -> Value {
    listed(query, numbers(count, usize::MAX)).await.unwrap().unwrap()
}

#[tokio::test]
async fn a_list_is_complete_or_cut_off() {
    assert_eq!(body("", 0).await, json!([]));
    assert_eq!(body("", 2500).await.as_array().unwrap().len(), 2500);
    assert_eq!(listed("", numbers(2500, 2000)).await, Ok(None));
    assert!(listed("", numbers(2500, 0)).await.is_err());
}

#[tokio::test]
async fn pages_are_counted_as_in_rabbitmq() {
    let expected = json!({
        "page": 3, "page_size": 2, "page_count": 3, "item_count": 1, "filtered_count": 5, "total_count": 5,
        "items": [{ "a": { "n": 4 } }],
    });
    assert_eq!(body("page=3&page_size=2&columns=a.n", 5).await, expected);
    assert_eq!(body("page=1", 0).await["items"], json!([]));
    assert_eq!(body("page=2", 100).await["error"], "page_out_of_range");
    for query in ["page=0", "page=x", "page=1&page_size=501", "sort=nothing"] {
        assert!(listed(query, numbers(5, usize::MAX)).await.is_err(), "{query}");
    }
}

#[tokio::test]
async fn only_a_short_list_is_sorted_in_memory() {
    assert_eq!(body("page=2&page_size=1&sort=a.n&sort_reverse=True", 12).await["items"][0]["name"], "row-10");
    assert!(listed("sort=a.n", numbers(1001, usize::MAX)).await.is_err());
}

#[test]
fn a_properties_key_tells_bindings_apart() {
    for (routing_key, expected) in [("", "~"), ("a.b-c_d", "a.b-c_d"), ("*.#", "%2A.%23"), ("a b/~", "a+b%2F%7E")] {
        assert_eq!(properties_key(routing_key, &Table::new()), expected);
    }
    let key = |arguments: Value| properties_key("k", arguments.as_object().unwrap());
    assert_eq!(key(json!({ "b": 2, "a": 1 })), "k~QyWM_3g_5wNtikMD");
    assert_ne!(key(json!({ "a": 1 })), key(json!({ "a": "1" })));
}

#[test]
fn an_autoscaler_never_reads_zero_from_a_queue_without_a_leader() {
    let passes = |query: &str, by_name: bool, queue: &Queue| {
        Need::of(&Fields::parse(query.as_bytes()), by_name).unwrap().check(queue).is_ok()
    };
    let (unknown, counted) = (Queue::default(), Queue { messages: Some(7), ..Queue::default() });
    assert!(passes("", true, &Queue { figures: Some(QueueFigures::default()), ..Queue::default() }));
    assert!(!passes("", true, &counted) && !passes("columns=messages_ready", false, &counted));
    assert!(passes("", false, &counted) && passes("columns=name,messages", true, &counted));
    assert!(!passes("", false, &unknown) && passes("disable_stats=true", true, &unknown));
    let row = queues::row(counted, true, &History::default());
    assert!(row["state"] == "down" && row["messages"] == 7 && row.get("messages_ready").is_none(), "{row}");
}

#[test]
fn samples_are_thinned_out_from_the_newest() {
    let samples = (0..6).map(|n| Sample { time: n * 5000, ready: n * 10, ..Sample::default() }).collect();
    let history = History::new(&Fields::parse(b"lengths_age=15&lengths_incr=10"), samples).unwrap();
    let samples = json!([{ "sample": 50, "timestamp": 25000 }, { "sample": 30, "timestamp": 15000 }]);
    let expected = json!({ "rate": 2.0, "avg": 40.0, "avg_rate": 2.0, "samples": samples });
    assert_eq!(history.lengths(50, 0)["messages_details"], expected);
}

#[test]
fn an_export_has_no_built_in_exchange_and_nothing_of_an_exclusive_queue() {
    let (exported, mut exchange) = (Exported::new(&[]), Exchange::default());
    exchange.definition.name = "amq.topic".to_owned();
    assert!(exported.exchange(exchange).is_none());
    for exclusive in [true, false] {
        assert_eq!(exported.queue(Queue { exclusive, ..Queue::default() }).is_none(), exclusive);
        let binding = Binding {
            vhost: String::new(),
            source: "amq.topic".to_owned(),
            destination: Destination::Queue(String::new()),
            routing_key: String::new(),
            arguments: Table::new(),
        };
        assert_eq!(exported.binding(binding).is_none(), exclusive);
    }
}
