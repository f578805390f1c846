// Does what Terraform's provider for RabbitMQ does, with the provider's client library. A plan is empty only if each
// resource reads back as it was declared, at once and at any broker.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	hole "github.com/michaelklishin/rabbit-hole/v3"
	amqp "github.com/rabbitmq/amqp091-go"
)

const vhost, user = "terra/form ü", "terraform"

type table = map[string]any

var writer, reader *hole.Client
var failures int

// fail reports a failure with the line of the check.
func fail(format string, values ...any) {
	failures++
	log.Output(3, fmt.Sprintf(format, values...))
}

func must[T any](value T, err error) T {
	if err != nil {
		fail("%v", err)
		os.Exit(1)
	}
	return value
}

func works(_ any, err error) {
	if err != nil {
		fail("%v", err)
	}
}

// equal compares as JSON, which has only one kind of number.
func equal(got, wanted any) {
	if a, b := must(json.Marshal(got)), must(json.Marshal(wanted)); string(a) != string(b) {
		fail("got %s, wanted %s", a, b)
	}
}

// refusal returns the status of a refused request, or else what happened.
func refusal(_ any, err error) any {
	if refused, ok := errors.AsType[hole.ErrorResponse](err); ok {
		return refused.StatusCode
	}
	return fmt.Sprint(err)
}

func main() {
	log.SetFlags(log.Lshortfile)
	time.AfterFunc(90*time.Second, func() { log.Fatal("not done after 90 s") })
	urls := strings.Fields(os.Getenv("MANAGEMENT_URLS"))
	writer, reader = must(hole.NewClient(urls[0], "guest", "guest")), must(hole.NewClient(urls[1], "guest", "guest"))

	var destroyers []func()
	for _, apply := range []func() func(){virtualHost, account, exchanges, queues, bindings, policies} {
		destroyers = append(destroyers, apply())
	}
	unsupported()
	lists()
	for _, destroy := range slices.Backward(destroyers) {
		destroy()
	}
	if failures > 0 {
		log.Fatalf("%d checks failed", failures)
	}
	fmt.Println("every resource was declared, read back equal, listed and deleted")
}

func virtualHost() func() {
	settings := hole.VhostSettings{Description: "Staging", Tags: hole.VhostTags{"eu", "test"}, DefaultQueueType: "quorum"}
	equal(must(writer.PutVhost(vhost, settings)).StatusCode, 201)
	got := must(reader.GetVhost(vhost))
	equal(hole.VhostSettings{Description: got.Description, Tags: got.Tags, DefaultQueueType: got.DefaultQueueType}, settings)
	limits := hole.VhostLimitsValues{"max-connections": 10, "max-queues": 20}
	works(writer.PutVhostLimits(vhost, limits))
	equal(must(reader.GetVhostLimits(vhost)), []hole.VhostLimitsInfo{{Vhost: vhost, Value: limits}})
	return func() {
		works(writer.DeleteVhostLimits(vhost, hole.VhostLimits{"max-connections", "max-queues"}))
		equal(len(must(reader.GetVhostLimits(vhost))), 0)
		works(writer.DeleteVhost(vhost))
		equal(refusal(reader.GetVhost(vhost)), 404)
	}
}

func account() func() {
	for _, tags := range []hole.UserTags{{"management"}, {"policymaker", "custom"}} {
		works(writer.PutUser(user, hole.UserSettings{Password: "secret", Tags: tags}))
		equal(must(reader.GetUser(user)).Tags, tags)
	}
	works(writer.UpdatePermissionsIn(vhost, user, hole.Permissions{Write: `^a\.`, Read: ".*"}))
	equal(must(reader.GetPermissionsIn(vhost, user)), hole.PermissionInfo{User: user, Vhost: vhost, Write: `^a\.`, Read: ".*"})
	works(writer.UpdateTopicPermissionsIn(vhost, user, hole.TopicPermissions{Exchange: "amq.topic", Write: "^a", Read: "^b"}))
	equal(must(reader.GetTopicPermissionsIn(vhost, user)),
		[]hole.TopicPermissionInfo{{User: user, Vhost: vhost, Exchange: "amq.topic", Write: "^a", Read: "^b"}})
	limits := hole.UserLimitsValues{"max-connections": 5, "max-channels": 50}
	works(writer.PutUserLimits(user, limits))
	equal(must(reader.GetUserLimits(user)), []hole.UserLimitsInfo{{User: user, Value: limits}})
	return func() {
		works(writer.ClearTopicPermissionsIn(vhost, user))
		equal(refusal(reader.GetTopicPermissionsIn(vhost, user)), 404)
		works(writer.ClearPermissionsIn(vhost, user))
		equal(refusal(reader.GetPermissionsIn(vhost, user)), 404)
		works(writer.DeleteUser(user))
		equal(refusal(reader.GetUser(user)), 404)
	}
}

func exchanges() func() {
	all := []hole.ExchangeSettings{
		{Type: "topic", Durable: true, Arguments: table{"alternate-exchange": "fanout"}},
		{Type: "headers", Durable: true},
		{Type: "direct", AutoDelete: true},
		{Type: "fanout", Durable: true},
	}
	for _, settings := range all {
		works(writer.DeclareExchange(vhost, settings.Type, settings))
		got := must(reader.GetExchange(vhost, settings.Type))
		equal(hole.ExchangeSettings{Type: got.Type, Durable: got.Durable, AutoDelete: got.AutoDelete, Arguments: got.Arguments}, settings)
	}
	return func() {
		for _, settings := range all {
			works(writer.DeleteExchange(vhost, settings.Type))
			equal(refusal(reader.GetExchange(vhost, settings.Type)), 404)
		}
	}
}

func queues() func() {
	all := map[string]table{
		"plain":   {},
		"a/b %2F": {"x-queue-type": "classic", "x-max-priority": 5, "x-queue-mode": "lazy", "team": "billing"},
		"quorum":  {"x-queue-type": "quorum", "x-message-ttl": 60000, "x-dead-letter-exchange": "", "x-delivery-limit": 3},
		"stream":  {"x-queue-type": "stream", "x-max-age": "7D", "x-max-length-bytes": 5_000_000_000},
	}
	for name, arguments := range all {
		works(writer.DeclareQueue(vhost, name, hole.QueueSettings{Durable: true, Arguments: arguments}))
		got := must(reader.GetQueue(vhost, name))
		equal([]any{got.Name, got.Vhost, got.Durable, got.AutoDelete, got.Arguments}, []any{name, vhost, true, false, arguments})
	}
	return func() {
		for name := range all {
			works(writer.DeleteQueue(vhost, name))
			equal(refusal(reader.GetQueue(vhost, name)), 404)
		}
	}
}

func bindings() func() {
	all := []hole.BindingInfo{
		{Source: "topic", Destination: "plain", DestinationType: "queue", Arguments: table{}},
		{Source: "topic", Destination: "a/b %2F", DestinationType: "queue", RoutingKey: "a/b ~%.#", Arguments: table{}},
		{Source: "headers", Destination: "quorum", DestinationType: "queue", Arguments: table{"x-match": "any", "size": 1}},
		{Source: "headers", Destination: "quorum", DestinationType: "queue", Arguments: table{"x-match": "any", "size": 2}},
		{Source: "topic", Destination: "fanout", DestinationType: "exchange", RoutingKey: "*.eu", Arguments: table{}},
	}
	find := func(wanted hole.BindingInfo) []hole.BindingInfo {
		return slices.DeleteFunc(must(reader.ListBindingsIn(vhost)), func(it hole.BindingInfo) bool {
			return it.Source != wanted.Source || it.Destination != wanted.Destination || it.PropertiesKey != wanted.PropertiesKey
		})
	}
	for i := range all {
		// The provider keeps the end of the location as the binding's id.
		location := must(writer.DeclareBinding(vhost, all[i])).Header.Get("Location")
		all[i].Vhost, all[i].PropertiesKey = vhost, must(url.PathUnescape(path.Base(location)))
		equal(find(all[i]), all[i:i+1])
	}
	return func() {
		for _, binding := range all {
			equal(must(writer.DeleteBinding(vhost, binding)).StatusCode, 204)
			equal(len(find(binding)), 0)
		}
	}
}

func policies() func() {
	policy := hole.Policy{Vhost: vhost, Name: "short", Pattern: "^plain$", ApplyTo: "queues", Priority: 3,
		Definition: table{"max-length": 100, "message-ttl": 60000}}
	works(writer.PutPolicy(vhost, "short", policy))
	equal(must(reader.GetPolicy(vhost, "short")), policy)
	equal(must(reader.GetQueue(vhost, "plain")).Policy, "short")
	policy.Definition = table{"max-length": 50}
	works(writer.PutOperatorPolicy(vhost, "short", hole.OperatorPolicy(policy)))
	equal(must(reader.GetOperatorPolicy(vhost, "short")), policy)
	works(writer.PutGlobalParameter("region", table{"name": "eu"}))
	equal(must(reader.GetGlobalParameter("region")).Value, table{"name": "eu"})
	return func() {
		works(writer.DeletePolicy(vhost, "short"))
		equal(refusal(reader.GetPolicy(vhost, "short")), 404)
		works(writer.DeleteOperatorPolicy(vhost, "short"))
		equal(refusal(reader.GetOperatorPolicy(vhost, "short")), 404)
		works(writer.DeleteGlobalParameter("region"))
		equal(refusal(reader.GetGlobalParameter("region")), 404)
	}
}

func unsupported() {
	uri := hole.URISet{"amqp://"}
	equal(refusal(writer.DeclareShovel(vhost, "out", hole.ShovelDefinition{SourceURI: uri, DestinationURI: uri})), 501)
	equal(refusal(writer.PutFederationUpstream(vhost, "up", hole.FederationDefinition{Uri: uri})), 501)
	equal(len(must(reader.ListShovels())), 0)
	equal(len(must(reader.ListFederationUpstreams())), 0)
}

// lists has the library decode everything, which fails where a field has another type than in RabbitMQ.
func lists() {
	connection := must(amqp.DialConfig(strings.Fields(os.Getenv("AMQP_URIS"))[2], amqp.Config{Vhost: vhost}))
	defer connection.Close()
	deliveries := must(must(connection.Channel()).Consume("plain", "worker", false, false, false, false, nil))
	works(writer.PublishToExchange(vhost, "topic", hole.PublishOptions{Payload: "hello", PayloadEncoding: "string"}))
	equal(string((<-deliveries).Body), "hello")

	equal(len(must(reader.ListNodes())), 3)
	equal(len(must(reader.ListQueuesIn(vhost))), 4)
	equal(len(must(reader.ListConsumersIn(vhost))), 1)
	works(reader.GetNode(must(reader.Overview()).Node))
	works(reader.GetConnection(must(reader.ListVhostConnections(vhost))[0].Name))
	works(reader.GetChannel(must(reader.ListVhostChannels(vhost))[0].Name))
	works(reader.GetQueue(vhost, "plain"))
	works(reader.Whoami())
	works(reader.GetClusterName())
	works(reader.ListVhosts())
	works(reader.GetAllVhostLimits())
	works(reader.ListUsers())
	works(reader.GetAllUserLimits())
	works(reader.ListPermissions())
	works(reader.ListTopicPermissions())
	works(reader.ListConnections())
	works(reader.ListConnectionsOfUser("guest"))
	works(reader.ListChannels())
	works(reader.ListConsumers())
	works(reader.ListExchanges())
	works(reader.ListQueues())
	works(reader.PagedListQueuesWithParameters(url.Values{"page": {"1"}}))
	works(reader.ListBindings())
	works(reader.ListQueueBindings(vhost, "plain"))
	works(reader.ListQueueBindingsBetween(vhost, "topic", "plain"))
	works(reader.ListExchangeBindingsBetween(vhost, "topic", "fanout"))
	works(reader.ListExchangeBindingsWithSource(vhost, "topic"))
	works(reader.ListPolicies())
	works(reader.ListOperatorPolicies())
	works(reader.ListRuntimeParameters())
	works(reader.ListGlobalParameters())
	works(reader.ListFeatureFlags())
	works(reader.ListDeprecatedFeatures())
	works(reader.ListDefinitions())
	// In this call the library escapes a space as "+", which in a path is a plus sign.
	works(reader.ListVhostDefinitions("/"))
	equal(must(reader.HealthCheckAlarms()).Status, "ok")
	equal(must(reader.HealthCheckVirtualHosts()).Status, "ok")
	equal(must(reader.HealthCheckProtocolListener(hole.AMQP091)).Status, "ok")
}
