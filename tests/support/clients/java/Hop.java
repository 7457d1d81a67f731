import com.rabbitmq.http.client.Client;
import com.rabbitmq.http.client.ClientParameters;
import com.rabbitmq.http.client.domain.DeleteQueueParameters;
import com.rabbitmq.http.client.domain.ExchangeInfo;
import com.rabbitmq.http.client.domain.PolicyInfo;
import com.rabbitmq.http.client.domain.QueryParameters;
import com.rabbitmq.http.client.domain.QueueInfo;
import java.util.Map;
import java.util.Objects;

/** Uses the management API with Hop. The arguments are its URL and a new virtual host. Prints "done". */
public class Hop {
    static final String QUEUE = "jobs/eu 1";

    public static void main(String[] arguments) throws Exception {
        var client = new Client(new ClientParameters().url(arguments[0] + "/api/").username("guest").password("guest"));
        var vhost = arguments[1];
        expect(client.getOverview().getServerVersion().startsWith("4."), true);
        expect(client.whoAmI().getName().isEmpty(), false);
        expect(client.getClusterName().getName().isEmpty(), false);
        client.createVhost(vhost);
        expect(client.getVhost(vhost).getName(), vhost);
        expect(client.alivenessTest(vhost), true);
        queues(client, vhost);
        exchanges(client, vhost);
        bindings(client, vhost);
        policies(client, vhost);
        expect(client.getVhosts().stream().anyMatch(one -> one.getName().equals(vhost)), true);
        client.deleteQueue(vhost, QUEUE, new DeleteQueueParameters(true, true));
        expect(client.getQueue(vhost, QUEUE), null);
        client.deleteExchange(vhost, "events");
        expect(client.getExchange(vhost, "events"), null);
        client.deleteVhost(vhost);
        System.out.println("done");
    }

    static void queues(Client client, String vhost) {
        client.declareQueue(vhost, QUEUE, new QueueInfo(true, false, false, Map.of("x-message-ttl", 60000)));
        var queue = client.getQueue(vhost, QUEUE);
        expect(queue.isDurable(), true);
        expect(queue.getArguments().get("x-message-ttl"), 60000);
        expect(client.getQueues(vhost).get(0).getName(), QUEUE);
        expect(client.getQueues().isEmpty(), false);
        var query = new QueryParameters().name("^JOBS", true).pagination().pageSize(10).query();
        var page = client.getQueues(vhost, query);
        expect(page.getItemsAsList().get(0).getName(), QUEUE);
        expect(page.getPageCount(), 1);
        client.purgeQueue(vhost, QUEUE);
    }

    static void exchanges(Client client, String vhost) {
        client.declareExchange(vhost, "events", new ExchangeInfo("topic", true, false));
        expect(client.getExchange(vhost, "events").getType(), "topic");
        expect(client.getExchanges(vhost).stream().anyMatch(one -> one.getName().equals("events")), true);
        expect(client.getExchanges().isEmpty(), false);
    }

    static void bindings(Client client, String vhost) {
        client.bindQueue(vhost, QUEUE, "events", "order.paid");
        client.bindExchange(vhost, "amq.fanout", "events", "all");
        expect(client.getQueueBindingsBetween(vhost, "events", QUEUE).get(0).getRoutingKey(), "order.paid");
        expect(client.getExchangeBindingsBetween(vhost, "events", "amq.fanout").size(), 1);
        expect(client.getQueueBindings(vhost, QUEUE).size(), 2);
        expect(client.getBindingsBySource(vhost, "events").size(), 2);
        expect(client.getExchangeBindingsByDestination(vhost, "amq.fanout").size(), 1);
        client.unbindQueue(vhost, QUEUE, "events", "order.paid");
        client.unbindExchange(vhost, "amq.fanout", "events", "all");
        expect(client.getBindings(vhost).size(), 1);
    }

    static void policies(Client client, String vhost) {
        Map<String, Object> definition = Map.of("message-ttl", 1000);
        client.declarePolicy(vhost, "ttl", new PolicyInfo("^jobs", 3, "queues", definition));
        expect(client.getPolicies(vhost).get(0).getDefinition(), definition);
        client.deletePolicy(vhost, "ttl");
        expect(client.getPolicies(vhost).size(), 0);
    }

    static void expect(Object got, Object wanted) {
        if (!Objects.equals(got, wanted)) {
            throw new AssertionError("got " + got + ", wanted " + wanted);
        }
    }
}
