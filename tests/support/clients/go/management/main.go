// Uses the management API with rabbit-hole, in the order of Terraform's provider. Prints "done".
//
//	management URL VHOST
package main

import (
	"fmt"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strings"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"
)

const queue = "jobs/eu 1"

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expect[T any](got, wanted T) {
	if !reflect.DeepEqual(got, wanted) {
		panic(fmt.Sprintf("got %#v, wanted %#v", got, wanted))
	}
}

func statusOf[T any](_ T, err error) int {
	return err.(rabbithole.ErrorResponse).StatusCode
}

func cluster(client *rabbithole.Client) {
	expect(strings.HasPrefix(must(client.Overview()).RabbitMQVersion, "4."), true)
	expect(must(client.Whoami()).Name != "", true)
	expect(must(client.GetClusterName()).Name != "", true)
	expect(len(must(client.ListFeatureFlags())) > 0, true)
	expect(must(client.HealthCheckAlarms()).Status, "ok")
	expect(must(client.HealthCheckLocalAlarms()).Status, "ok")
	expect(must(client.HealthCheckVirtualHosts()).Status, "ok")
}

func queues(client *rabbithole.Client, vhost string) {
	settings := rabbithole.QueueSettings{Type: "quorum", Durable: true, Arguments: map[string]any{"x-message-ttl": 60000}}
	expect(must(client.DeclareQueue(vhost, queue, settings)).StatusCode, 201)
	found := must(client.GetQueue(vhost, queue))
	expect([]any{found.Name, found.Type, found.Durable, found.Messages}, []any{queue, "quorum", true, 0})
	expect(found.Arguments, map[string]any{"x-message-ttl": 60000.0, "x-queue-type": "quorum"})
	expect(len(must(client.ListQueuesIn(vhost))), 1)
	expect(len(must(client.ListQueues())) > 0, true)
	query := url.Values{"page": {"1"}, "name": {"^jobs"}, "use_regex": {"true"}}
	expect(must(client.PagedListQueuesWithParametersIn(vhost, query)).Items[0].Name, queue)
	expect(must(client.PurgeQueue(vhost, queue)).StatusCode, 204)
	expect(statusOf(client.DeclareQueue(vhost, queue, rabbithole.QueueSettings{Type: "quorum", Durable: true})), 400)
	expect(statusOf(client.GetQueue(vhost, "missing")), 404)
}

func exchanges(client *rabbithole.Client, vhost string) {
	must(client.DeclareExchange(vhost, "events", rabbithole.ExchangeSettings{Type: "topic", Durable: true}))
	expect(must(client.GetExchange(vhost, "events")).Type, "topic")
	isEvents := func(one rabbithole.ExchangeInfo) bool { return one.Name == "events" && one.Vhost == vhost }
	expect(slices.ContainsFunc(must(client.ListExchangesIn(vhost)), isEvents), true)
	expect(slices.ContainsFunc(must(client.ListExchanges()), isEvents), true)
}

// Terraform remembers a binding by the last part of its location, and looks for that in a list.
func bind(client *rabbithole.Client, vhost string, binding rabbithole.BindingInfo) rabbithole.BindingInfo {
	location := strings.Split(must(client.DeclareBinding(vhost, binding)).Header.Get("Location"), "/")
	binding.PropertiesKey = must(url.PathUnescape(location[len(location)-1]))
	return binding
}

func bindings(client *rabbithole.Client, vhost string) {
	toQueue := bind(client, vhost, rabbithole.BindingInfo{
		Source: "events", Destination: queue, DestinationType: "queue", RoutingKey: "order/eu.#",
		Arguments: map[string]any{"a": "b"},
	})
	toExchange := bind(client, vhost, rabbithole.BindingInfo{
		Source: "events", Destination: "amq.fanout", DestinationType: "exchange",
	})
	expect(must(client.ListQueueBindingsBetween(vhost, "events", queue))[0].PropertiesKey, toQueue.PropertiesKey)
	expect(must(client.ListExchangeBindingsBetween(vhost, "events", "amq.fanout"))[0].PropertiesKey, "~")
	expect(len(must(client.ListQueueBindings(vhost, queue))), 2)
	expect(len(must(client.ListExchangeBindingsWithSource(vhost, "events"))), 2)
	expect(len(must(client.ListExchangeBindingsWithDestination(vhost, "amq.fanout"))), 1)
	expect(len(must(client.ListBindings())) >= 3, true)
	expect(must(client.DeleteBinding(vhost, toQueue)).StatusCode, 204)
	expect(must(client.DeleteBinding(vhost, toExchange)).StatusCode, 204)
	expect(len(must(client.ListBindingsIn(vhost))), 1)
}

func policies(client *rabbithole.Client, vhost string) {
	policy := rabbithole.Policy{
		Vhost: vhost, Name: "ttl", Pattern: "^jobs", ApplyTo: "queues", Priority: 3,
		Definition: rabbithole.PolicyDefinition{"message-ttl": 1000.0},
	}
	expect(must(client.PutPolicy(vhost, "ttl", policy)).StatusCode, 201)
	expect(*must(client.GetPolicy(vhost, "ttl")), policy)
	expect(must(client.ListPoliciesIn(vhost)), []rabbithole.Policy{policy})
	expect(must(client.DeletePolicy(vhost, "ttl")).StatusCode, 204)
	expect(statusOf(client.GetPolicy(vhost, "ttl")), 404)
}

func main() {
	client := must(rabbithole.NewClient(os.Args[1], "guest", "guest"))
	vhost := os.Args[2]
	isOwn := func(one rabbithole.VhostInfo) bool { return one.Name == vhost }
	cluster(client)
	expect(must(client.PutVhost(vhost, rabbithole.VhostSettings{})).StatusCode, 201)
	expect(must(client.GetVhost(vhost)).Name, vhost)
	expect(len(must(client.GetVhostLimits(vhost))), 0)
	queues(client, vhost)
	exchanges(client, vhost)
	bindings(client, vhost)
	policies(client, vhost)
	expect(slices.ContainsFunc(must(client.ListVhosts()), isOwn), true)
	expect(must(client.DeleteExchange(vhost, "events")).StatusCode, 204)
	expect(must(client.DeleteQueue(vhost, queue)).StatusCode, 204)
	expect(must(client.DeleteVhost(vhost)).StatusCode, 204)
	expect(slices.ContainsFunc(must(client.ListVhosts()), isOwn), false)
	fmt.Println("done")
}
