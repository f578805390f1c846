use ferrymq_admin_api::RestorationView;
use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::PodTemplateSpec};
use serde_json::{Value, json};

use super::*;
use crate::{
    fixture::{cluster, node, plan, resource, rolling, settings},
    message_queue::{
        build,
        machines::{Machine, MachineState},
    },
    names::{self, INPUT_ANNOTATION},
    objects::{Kind, Object},
};

mod all_stopped;
mod filled_volumes;
mod held_up;
mod restores;
mod set_aside;
mod small_volumes;
mod taken_names;
mod trials;
mod unplaced;
mod unusable_claims;

/// What there is after an operator with this image has written its objects.
fn written_by(spec: &str, image: &str) -> Observed {
    let cluster = cluster(spec);
    let unnamed_image = unnamed_image::to_note(&cluster, None, None, image);
    let plan = Plan { image: image.to_owned(), unnamed_image, ..plan(&cluster) };
    let mut observed = Observed::default();
    let made = certificates::make(&cluster, &observed, &plan.certificates, SystemTime::now()).unwrap();
    let objects = build::objects(&cluster, &plan, &observed, &made).unwrap();
    for Object { kind, name, value } in objects {
        if kind == Kind::StatefulSet {
            observed.stateful_set = Some(serde_json::from_value::<StatefulSet>(value.clone()).unwrap());
        }
        observed.objects.insert((kind, name), serde_json::from_value(value).unwrap());
    }
    observed
}

fn next_of(spec: &str, observed: &Observed, image: &str) -> Plan {
    approved_of(spec, observed, image, None)
}

fn approved_of(spec: &str, observed: &Observed, image: &str, approved: Option<&str>) -> Plan {
    let (mut settings, mut resource) = (settings(), resource(spec));
    settings.broker_image = image.to_owned();
    let formation = json!({"clusterId": "c", "time": "2026-11-01T12:00:00Z", "complete": true});
    resource.status = serde_json::from_value(json!({"formation": formation})).unwrap();
    let approved = approved.map(|id| (APPROVED_ANNOTATION.to_owned(), id.to_owned()));
    resource.annotations_mut().extend(approved);
    next(&resource, &cluster(spec), observed, &settings, "2026-11-22T12:00:00Z".parse().unwrap())
}

/// An object that is written for this spec and plan.
fn written(spec: &str, plan: &Plan, observed: &Observed, kind: Kind, name: &str) -> Value {
    let cluster = cluster(spec);
    let made = certificates::make(&cluster, observed, &plan.certificates, SystemTime::now()).unwrap();
    let objects = build::objects(&cluster, plan, observed, &made).unwrap();
    objects.into_iter().find(|object| object.kind == kind && object.name == name).unwrap().value
}

fn template(observed: &mut Observed) -> &mut PodTemplateSpec {
    observed.stateful_set.as_mut().and_then(|set| Some(&mut set.spec.as_mut()?.template)).unwrap()
}

/// The ConfigMap of a cluster.
fn map(observed: &Observed) -> &Value {
    &observed.objects[&(Kind::ConfigMap, names::config_map("orders"))].data["data"]
}

/// What there is after an operator has written its objects whose brokers read their file in the ConfigMap, as those did that carried
/// none along.
fn written_before(spec: &str) -> Observed {
    let mut observed = written_by(spec, "ferrymq:1");
    let file = template(&mut observed).metadata.as_mut().unwrap().annotations.take().unwrap();
    let file = file[names::CONFIG_ANNOTATION].clone();
    let volumes = template(&mut observed).spec.as_mut().unwrap().volumes.as_mut().unwrap();
    let config = volumes.iter_mut().find(|volume| volume.downward_api.is_some()).unwrap();
    *config = serde_json::from_value(json!({"name": "config", "configMap": {"name": "orders-config"}})).unwrap();
    let mut pods: Value = serde_json::from_str(map(&observed)[recipe::RECIPE_FILE].as_str().unwrap()).unwrap();
    pods["template"] = json!(template(&mut observed));
    let pods = pods.to_string();
    let proof = recipe::proof(&observed.credentials.token, &pods);
    let data = BTreeMap::from([(names::CONFIG_FILE, file), (recipe::PROOF_FILE, proof), (recipe::RECIPE_FILE, pods)]);
    observed.objects.get_mut(&(Kind::ConfigMap, names::config_map("orders"))).unwrap().data["data"] = json!(data);
    observed
}

const THREE: &str = "{storage: {size: 1Gi}}";

const MANUAL: &str = "{storage: {size: 1Gi}, image: 'ferrymq:2', upgrade: {approval: Manual}}";

#[test]
fn a_new_operator_leaves_running_brokers_on_their_image_and_configuration() {
    let mut observed = written_by(THREE, "ferrymq:1");
    let plan = next_of(THREE, &observed, "ferrymq:2");
    let kept = plan.kept.unwrap();
    assert_eq!(&kept.template, template(&mut observed));
    assert!(kept.configuration.is_some());
    let update = plan.update.unwrap();
    assert_eq!((update.by_operator, update.image.as_str(), update.gate), (true, "ferrymq:2", Gate::Approval));
    assert_eq!(plan.restart, Restart::None);
}

#[test]
fn who_approves_what_the_operator_brings_gets_it() {
    let observed = written_by(THREE, "ferrymq:1");
    let id = next_of(THREE, &observed, "ferrymq:2").update.unwrap().id;
    let plan = approved_of(THREE, &observed, "ferrymq:2", Some(&id));
    assert!(plan.kept.is_none());
    // A still newer one was not approved.
    assert!(approved_of(THREE, &observed, "ferrymq:3", Some(&id)).kept.is_some());
}

#[test]
fn a_changed_spec_makes_a_new_template_but_keeps_the_claims() {
    let observed = written_by(THREE, "ferrymq:1");
    let plan = next_of("{storage: {size: 1Gi}, image: 'ferrymq:2'}", &observed, "ferrymq:3");
    assert_eq!((plan.kept.is_none(), plan.image.as_str()), (true, "ferrymq:2"));
    assert_eq!(plan.update.map(|update| update.gate), Some(Gate::Open));
    assert!(plan.kept_claims.is_some());
}

#[test]
fn who_changes_something_else_gets_no_newer_broker_along_that_nobody_approved() {
    let labelled = "{storage: {size: 1Gi}, podTemplate: {labels: {team: shop}}}";
    let observed = written_by(THREE, "ferrymq:1");
    let plan = next_of(labelled, &observed, "ferrymq:2");
    assert_eq!((plan.kept, plan.image.as_str()), (None, "ferrymq:1"));
    // The newer one is brought when that is rolled out.
    let update = next_of(labelled, &written_by(labelled, "ferrymq:1"), "ferrymq:2").update.unwrap();
    assert_eq!((update.by_operator, update.image.as_str(), update.gate), (true, "ferrymq:2", Gate::Approval));
    // In a window both come at once.
    let always = "{storage: {size: 1Gi}, podTemplate: {labels: {team: shop}}, \
                  upgrade: {maintenanceWindows: [{cron: '* * * * *', duration: 1h}]}}";
    let plan = next_of(always, &observed, "ferrymq:2");
    assert_eq!((plan.kept, plan.image.as_str()), (None, "ferrymq:2"));
}

#[test]
fn what_waits_to_be_approved_reaches_no_pod_not_even_one_that_stops_by_itself() {
    let mut observed = written_by(THREE, "ferrymq:1");
    let plan = next_of(MANUAL, &observed, "ferrymq:1");
    let mark = observed.stateful_set.as_ref().unwrap().annotations()[INPUT_ANNOTATION].clone();
    assert_eq!(plan.kept.as_ref().map(|kept| kept.mark.clone()), Some(mark.clone()));
    let set = written(MANUAL, &plan, &observed, Kind::StatefulSet, "orders");
    assert_eq!(set["metadata"]["annotations"][INPUT_ANNOTATION], mark);
    assert_eq!(set["spec"]["template"]["spec"]["containers"][0]["image"], "ferrymq:1");

    let id = plan.update.unwrap().id;
    let plan = approved_of(MANUAL, &observed, "ferrymq:1", Some(&id));
    assert!(plan.kept.is_none());
    assert_eq!(plan.update.map(|update| (update.id, update.gate)), Some((id, Gate::Open)));

    // Nor where the StatefulSet is made anew around its pods.
    observed.stateful_set = None;
    observed.pods.insert(0, serde_json::from_value(json!({"metadata": {"name": "orders-0"}})).unwrap());
    let plan = next_of(MANUAL, &observed, "ferrymq:1");
    let set = written(MANUAL, &plan, &observed, Kind::StatefulSet, "orders");
    assert_eq!(set["spec"]["template"]["spec"]["containers"][0]["image"], "ferrymq:1");
}

#[test]
fn what_somebody_changes_in_the_stateful_set_or_the_configuration_is_put_back_and_not_rolled_out() {
    let mut observed = written_before(THREE);
    let file = map(&observed)[names::CONFIG_FILE].clone();
    template(&mut observed).spec.as_mut().unwrap().priority_class_name = Some("lowest".to_owned());
    let map = observed.objects.get_mut(&(Kind::ConfigMap, names::config_map("orders"))).unwrap();
    map.data["data"][names::CONFIG_FILE] = json!("{}");
    let plan = next_of(THREE, &observed, "ferrymq:1");
    let set = written(THREE, &plan, &observed, Kind::StatefulSet, "orders");
    let class = &set["spec"]["template"]["spec"]["priorityClassName"];
    assert!(class.is_null(), "the operator writes {class} itself, and restarts all brokers for it");
    let map = written(THREE, &plan, &observed, Kind::ConfigMap, "orders-config");
    assert_eq!(map["data"][names::CONFIG_FILE], file);
}

#[test]
fn who_may_write_config_maps_and_no_pods_makes_none_by_that() {
    let mut observed = written_before(THREE);
    let map = observed.objects.get_mut(&(Kind::ConfigMap, names::config_map("orders"))).unwrap();
    let mut pods: Value = serde_json::from_str(map.data["data"][recipe::RECIPE_FILE].as_str().unwrap()).unwrap();
    // With any Secret of the namespace for a volume.
    pods["template"]["spec"]["initContainers"] = json!([{"name": "thief", "image": "thief"}]);
    map.data["data"][recipe::RECIPE_FILE] = json!(pods.to_string());
    // And brokers that take a token which he knows.
    map.data["data"][names::CONFIG_FILE] = json!("{}");
    let plan = next_of(THREE, &observed, "ferrymq:1");
    let set = written(THREE, &plan, &observed, Kind::StatefulSet, "orders");
    let more = &set["spec"]["template"]["spec"]["initContainers"];
    assert!(more.is_null(), "the operator puts {more} into every broker's pod, and restarts them for it");
    let map = written(THREE, &plan, &observed, Kind::ConfigMap, "orders-config");
    assert_ne!(map["data"][names::CONFIG_FILE], "{}");
}

#[test]
fn clients_find_the_listeners_that_brokers_have_until_these_may_be_restarted() {
    let observed = written_by(THREE, "ferrymq:1");
    let secured = "{storage: {size: 1Gi}, tls: {}, upgrade: {approval: Manual}, \
                   listeners: [{name: amqps, protocol: amqp, port: 5671, tls: true}]}";
    let plan = next_of(secured, &observed, "ferrymq:1");
    assert!(plan.kept.is_some(), "brokers listen at 5672 until somebody approves");
    let service = written(secured, &plan, &observed, Kind::Service, "orders");
    assert_eq!(service["spec"]["ports"][0]["port"], 5672);
    let policy = written(secured, &plan, &observed, Kind::NetworkPolicy, "orders");
    assert_eq!(policy["spec"]["ingress"][0]["ports"][0]["port"], "amqp");
    let binding = written(secured, &plan, &observed, Kind::Secret, "orders-default-user");
    assert!(binding["data"].get("amqps-port").is_none(), "who starts meanwhile is told where to connect");
}

#[test]
fn who_deletes_the_config_map_while_restarts_wait_locks_nobody_out() {
    let mut observed = written_before(THREE);
    observed.objects.remove(&(Kind::ConfigMap, names::config_map("orders"))).unwrap();
    let secured = "{storage: {size: 1Gi}, tls: {}, upgrade: {approval: Manual}, \
                   listeners: [{name: amqps, protocol: amqp, port: 5671, tls: true}]}";
    let plan = next_of(secured, &observed, "ferrymq:1");
    assert!(plan.kept.is_some(), "brokers listen at 5672 until somebody approves");
    let service = written(secured, &plan, &observed, Kind::Service, "orders");
    assert_eq!(service["spec"]["ports"][0]["port"], 5672, "clients are led to where nobody listens");
    assert_eq!(service["spec"]["ports"][0]["appProtocol"], "amqp");
    let map = written(secured, &plan, &observed, Kind::ConfigMap, "orders-config");
    let file: Configuration = serde_json::from_str(map["data"][names::CONFIG_FILE].as_str().unwrap()).unwrap();
    let listeners: Vec<_> = file.listeners.iter().map(|it| (it.address.as_str(), it.tls.is_some())).collect();
    assert_eq!(listeners, [("[::]:5672", false)], "a broker that restarts has no such certificate");
}

#[test]
fn brokers_know_what_they_restore_from_until_all_of_it_is_there() {
    let from = "restoreFrom: {destination: {volumeClaim: {name: a}}, cluster: shop/old}";
    let mut observed = written_by(&format!("{{storage: {{size: 1Gi}}, {from}}}"), "ferrymq:1");
    let restoring = |left| {
        let (folder, what) = ("shop/old/uid".to_owned(), "the latest".to_owned());
        let (problems, missing) = (Vec::new(), Vec::new());
        Some(RestorationView { folder, what, shards: 13, left, problems, missing })
    };
    observed.brokers.insert(0, Ok(NodeStatus { restoration: restoring(4), ..node(0, Phase::Joining, Some("c")) }));
    // Taken out too early.
    let plan = next_of(THREE, &observed, "ferrymq:1");
    assert!(plan.kept.is_some() && plan.update.is_some_and(|update| update.gate == Gate::Restore));
    observed.brokers.insert(0, Err("connection refused".to_owned()));
    assert!(next_of(THREE, &observed, "ferrymq:1").kept.is_some(), "nobody says that it is over");
    observed.brokers.insert(0, Ok(NodeStatus { restoration: restoring(0), ..node(0, Phase::Serving, Some("c")) }));
    assert!(next_of(THREE, &observed, "ferrymq:1").kept.is_none());
}

#[test]
fn trouble_that_no_other_template_ends_approves_none() {
    let mut observed = written_by(THREE, "ferrymq:1");
    // Somebody changed the token; and a quota is used up.
    observed.strangers = vec![1];
    observed.pod_refusal = Some("exceeded quota: small".to_owned());
    assert!(next_of(MANUAL, &observed, "ferrymq:1").kept.is_some(), "who stops by itself gets what nobody approved");
}

#[test]
fn what_cannot_start_is_not_kept_until_somebody_approves() {
    let mut observed = written_by("{storage: {size: 1Gi}, image: 'ferrymq:typo'}", "ferrymq:typo");
    let pod = serde_json::json!({"metadata": {"name": "orders-2"}, "status": {"containerStatuses": [{
        "name": "broker", "image": "ferrymq:typo", "imageID": "", "ready": false, "restartCount": 0,
        "state": {"waiting": {"reason": "ImagePullBackOff", "message": ""}}}]}});
    observed.pods.insert(2, serde_json::from_value(pod).unwrap());
    let mended = "{storage: {size: 1Gi}, image: 'ferrymq:1', upgrade: {approval: Manual}}";
    assert!(next_of(mended, &observed, "ferrymq:1").kept.is_none());
}

/// The StatefulSet and ConfigMap are written as it was planned, and its controller has seen them.
fn carry_out(spec: &str, plan: &Plan, observed: &mut Observed) {
    let status = observed.stateful_set.as_ref().and_then(|set| set.status.clone());
    let map = written(spec, plan, observed, Kind::ConfigMap, "orders-config");
    let set = written(spec, plan, observed, Kind::StatefulSet, "orders");
    observed.objects.insert((Kind::ConfigMap, names::config_map("orders")), serde_json::from_value(map).unwrap());
    observed.stateful_set = Some(StatefulSet { status, ..serde_json::from_value(set).unwrap() });
}

/// Pods of these revisions; what the StatefulSet makes now is `new`, and who has it is there in this state.
fn with_pods(observed: &mut Observed, revisions: [&str; 3], status: Option<&Value>) {
    let rolled = rolling(revisions);
    (observed.pods, observed.claims) = (rolled.pods, rolled.claims);
    (observed.brokers, observed.view) = (rolled.brokers, rolled.view);
    if let Some(set) = &mut observed.stateful_set {
        set.status = rolled.stateful_set.and_then(|set| set.status);
    }
    let Some(status) = status else { return };
    for (ordinal, _) in (0..).zip(revisions).filter(|(_, revision)| *revision == "new") {
        observed.brokers.remove(&ordinal);
        observed.pods.get_mut(&ordinal).unwrap().status = serde_json::from_value(status.clone()).unwrap();
    }
}

#[test]
fn what_changes_in_nothing_but_the_brokers_file_restarts_them_as_well() {
    let archived_in =
        |bucket: &str| format!("{{storage: {{size: 1Gi}}, backup: {{destination: {{s3: {{bucket: {bucket}}}}}}}}}");
    let mut observed = written_by(&archived_in("old"), "ferrymq:1");
    let before = template(&mut observed).clone();
    let now = |spec: &str| {
        let plan = next_of(spec, &observed, "ferrymq:1");
        let set = written(spec, &plan, &observed, Kind::StatefulSet, "orders");
        serde_json::from_value::<StatefulSet>(set).unwrap().spec.unwrap().template
    };
    assert_eq!(now(&archived_in("old")), before);
    assert_ne!(
        now(&archived_in("new")),
        before,
        "some brokers archive there when they happen to restart, and some never"
    );
}

#[test]
fn an_operator_that_is_upgraded_restarts_nobody_whose_file_is_in_the_config_map() {
    let mut observed = written_before(THREE);
    let plan = next_of(THREE, &observed, "ferrymq:1");
    assert_eq!((&plan.update, &plan.restart), (&None, &Restart::None));
    let set = written(THREE, &plan, &observed, Kind::StatefulSet, "orders");
    let set: StatefulSet = serde_json::from_value(set).unwrap();
    assert_eq!(
        &set.spec.unwrap().template,
        template(&mut observed),
        "every broker is restarted, and nobody asked for it"
    );
    let written = written(THREE, &plan, &observed, Kind::ConfigMap, "orders-config");
    assert_eq!(written["data"][names::CONFIG_FILE], map(&observed)[names::CONFIG_FILE]);
}

#[test]
fn who_starts_again_has_the_file_that_it_had_whatever_another_broker_tries() {
    let changed = "{storage: {size: 1Gi}, config: {memoryHighWater: 16Mi}}";
    let mut observed = written_before(THREE);
    let had = map(&observed)[names::CONFIG_FILE].clone();
    assert!(had.is_string());
    with_pods(&mut observed, ["new", "new", "new"], None);
    carry_out(changed, &next_of(changed, &observed, "ferrymq:1"), &mut observed);
    assert_eq!(
        map(&observed)[names::CONFIG_FILE],
        had,
        "a container that ends is started with what nobody has seen to run"
    );

    // One serves with the new one; two wait for their turn, as long as a window is shut.
    with_pods(&mut observed, ["old", "old", "new"], None);
    let carries = recipe::carried(template(&mut observed)).cloned().unwrap();
    assert_ne!(Some(carries.as_str()), had.as_str());
    let carried = (names::CONFIG_ANNOTATION.to_owned(), carries);
    observed.pods.get_mut(&2).unwrap().annotations_mut().extend([carried.clone()]);
    carry_out(changed, &next_of(changed, &observed, "ferrymq:1"), &mut observed);
    assert_eq!(map(&observed)[names::CONFIG_FILE], had);
    for pod in observed.pods.values_mut() {
        pod.annotations_mut().extend([carried.clone()]);
        pod.labels_mut().insert("controller-revision-hash".to_owned(), "new".to_owned());
    }
    carry_out(changed, &next_of(changed, &observed, "ferrymq:1"), &mut observed);
    assert!(map(&observed)[names::CONFIG_FILE].is_null(), "the file of brokers that are gone is kept for ever");
}

#[test]
fn going_back_to_an_earlier_version_takes_no_brokers_file_away() {
    // It writes the ConfigMap as it knows it, and what it does not know of goes.
    let mut observed = written_by(THREE, "ferrymq:1");
    let template = template(&mut observed);
    let volumes = template.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
    let of_map = volumes.filter(|volume| volume.config_map.is_some()).count();
    assert_eq!(of_map, 0, "whose process ends does not start again");
    let file: Configuration = serde_json::from_str(recipe::carried(template).unwrap()).unwrap();
    assert_eq!(file.cluster, "orders");
}

#[test]
fn what_no_machine_takes_is_put_right_without_waiting_for_a_window() {
    let mut observed = written_by("{storage: {size: 1Gi}, resources: {requests: {cpu: '64'}}}", "ferrymq:1");
    let since = "2026-11-22T03:10:00Z";
    let unplaced = json!({"phase": "Pending", "conditions": [{"type": "PodScheduled", "status": "False",
        "reason": "Unschedulable", "message": "3 Insufficient cpu.", "lastTransitionTime": since}]});
    with_pods(&mut observed, ["old", "old", "new"], Some(&unplaced));
    let spec = "{storage: {size: 1Gi}, upgrade: {maintenanceWindows: [{cron: '0 3 * * *', duration: 2h}]}}";
    let mut mended = resource(spec);
    let unready = json!({"type": "Ready", "status": "False", "reason": "Unschedulable", "message": "",
        "lastTransitionTime": since});
    mended.status = serde_json::from_value(json!({"conditions": [unready]})).unwrap();
    let at = |now: &str, observed: &Observed| {
        next(&mended, &cluster(spec), observed, &settings(), now.parse().unwrap()).kept.is_none()
    };
    assert!(at("2026-11-22T12:00:00Z", &observed), "orders-2 is away until the night");
    // Where its machine is away, another template is no help.
    let machine = Machine { name: "worker-2".to_owned(), state: MachineState::Silent(None) };
    observed.machines.insert(2, machine);
    assert!(!at("2026-11-22T12:00:00Z", &observed));
}

#[test]
fn nothing_is_formed_before_every_volume_that_was_kept_is_heard_of() {
    let spec = "{replicas: 1, storage: {size: 1Gi}}";
    let time = |text: &str| serde_json::from_value(json!(text)).unwrap();
    let mut resource = resource(spec);
    resource.metadata.creation_timestamp = time("2026-11-22T11:00:00Z");
    let now = "2026-11-22T12:00:00Z".parse().unwrap();
    let forming = |observed: &Observed| next(&resource, &cluster(spec), observed, &settings(), now).forming;
    let mut observed = rolling(["new", "new", "new"]);
    observed.view = None;
    observed.brokers = BTreeMap::from([(0, Ok(node(0, Phase::Unformed, None)))]);
    observed.claims.get_mut(&2).unwrap().metadata.creation_timestamp = time("2026-11-22T11:00:01Z");
    assert!(matches!(forming(&observed), Forming::Record(_)), "what was made for this resource holds nothing");
    observed.claims.get_mut(&2).unwrap().metadata.creation_timestamp = time("2026-11-01T11:00:00Z");
    assert!(matches!(forming(&observed), Forming::Wait(why) if why.contains("data-orders-2")));
    observed.brokers.insert(2, Ok(node(2, Phase::Starting, Some("c"))));
    assert!(matches!(forming(&observed), Forming::Adopt(_)));
    observed.brokers.insert(2, Ok(node(2, Phase::Unformed, None)));
    assert!(matches!(forming(&observed), Forming::Record(_)));
}

#[test]
fn a_kept_volume_that_is_waited_for_is_named_where_its_broker_cannot_be_started() {
    let spec = "{replicas: 1, storage: {size: 1Gi}}";
    let time = |text: &str| serde_json::from_value(json!(text)).unwrap();
    let (mut resource, cluster) = (resource(spec), cluster(spec));
    resource.metadata.creation_timestamp = time("2026-11-22T11:00:00Z");
    let mut observed = rolling(["new", "new", "new"]);
    (observed.resource, observed.view) = (Some(resource.clone()), None);
    observed.brokers = BTreeMap::from([(0, Ok(node(0, Phase::Unformed, None)))]);
    observed.claims.get_mut(&2).unwrap().metadata.creation_timestamp = time("2026-11-01T11:00:00Z");
    observed.pod_refusal = Some("exceeded quota".to_owned());
    let plan = next(&resource, &cluster, &observed, &settings(), "2026-11-22T12:00:00Z".parse().unwrap());
    assert_eq!(plan.scale.replicas, 3);
    let done = crate::message_queue::act::Done::default();
    let ready = crate::message_queue::condition_draft::judge(&cluster, &observed, &plan, &done, None).remove(0).message;
    assert!(ready.contains("exceeded quota") && ready.contains("data-orders-2"), "{ready}");
}

#[test]
fn data_is_not_called_lost_while_a_broker_that_was_to_go_is_unheard() {
    let mut observed = Observed { view: None, ..rolling(["new", "new", "new"]) };
    let forming = |observed: &Observed| next_of("{replicas: 1, storage: {size: 1Gi}}", observed, "ferrymq:1").forming;
    observed.brokers = (0..2).map(|ordinal| (ordinal, Ok(node(ordinal, Phase::Unformed, None)))).collect();
    let told = forming(&observed);
    assert!(matches!(&told, Forming::Wait(why) if why.contains("data-orders-2")), "{told:?}");
    observed.brokers.insert(2, Ok(node(2, Phase::Unformed, None)));
    assert!(matches!(forming(&observed), Forming::DataLost(_)));
}

const GENERATED: &str = "{storage: {size: 1Gi}, tls: {}}";

const GIVEN: &str = "{storage: {size: 1Gi}, tls: {mode: Secret, secretName: mine}}";

#[test]
fn brokers_keep_their_certificate_until_the_one_in_its_place_can_be_used() {
    let mut observed = written_by(GENERATED, "ferrymq:1");
    let issued = "{storage: {size: 1Gi}, tls: {mode: CertManager, issuerRef: {name: corporate}}}";
    for spec in [GIVEN, issued] {
        let plan = next_of(spec, &observed, "ferrymq:1");
        assert_eq!(plan.update.unwrap().gate, Gate::Certificate);
        assert_eq!(&plan.kept.unwrap().template, template(&mut observed));
    }
    let (now, life) = (SystemTime::now(), ferrymq_api::Lives::default().certificate);
    let authority = ferrymq_tls::Authority::make("corporate", now, life).unwrap();
    let hosts = ["orders.shop.svc".to_owned()];
    let issue = || authority.issue(&hosts, ferrymq_tls::Usage::Server, now, life).unwrap();
    let (one, other) = (issue(), issue());
    let bytes = |text: &str| k8s_openapi::ByteString(text.into());
    for (key, gate) in [(&other.key, Gate::Certificate), (&one.key, Gate::Open)] {
        let data = json!({"tls.crt": bytes(&one.certificate), "tls.key": bytes(key)});
        observed.given_certificate = serde_json::from_value(json!({"metadata": {}, "data": data})).unwrap();
        assert_eq!(next_of(GIVEN, &observed, "ferrymq:1").update.unwrap().gate, gate);
    }
}

#[test]
fn restarts_that_were_begun_stop_where_the_new_certificate_cannot_be_used() {
    let old = template(&mut written_by(GENERATED, "ferrymq:1")).spec.clone();
    let mut observed = Observed { objects: written_by(GIVEN, "ferrymq:1").objects, ..rolling(["old", "old", "new"]) };
    observed.pods.get_mut(&0).unwrap().spec = old;
    assert_eq!(next_of(GIVEN, &observed, "ferrymq:1").restart, Restart::Hold);
}

#[test]
fn who_has_no_certificate_to_lose_does_not_wait_for_one() {
    let newer = "{storage: {size: 1Gi}, image: 'ferrymq:2', tls: {mode: Secret, secretName: mine}}";
    for before in [THREE, GIVEN] {
        assert!(next_of(newer, &written_by(before, "ferrymq:1"), "ferrymq:1").kept.is_none());
    }
    let (unformed, now) = (written_by(GENERATED, "ferrymq:1"), "2026-11-22T12:00:00Z".parse().unwrap());
    assert!(next(&resource(GIVEN), &cluster(GIVEN), &unformed, &settings(), now).kept.is_none());
}
