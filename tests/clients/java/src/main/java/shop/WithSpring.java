package shop;

import java.net.URI;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.springframework.amqp.core.Declarables;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.rabbit.annotation.EnableRabbit;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.config.RetryInterceptorBuilder;
import org.springframework.amqp.rabbit.config.SimpleRabbitListenerContainerFactory;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.retry.RejectAndDontRequeueRecoverer;
import org.springframework.amqp.rabbit.transaction.RabbitTransactionManager;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.transaction.support.TransactionTemplate;

/** Spring AMQP: transacted listeners with retries and a dead-letter queue, a transaction manager, direct reply-to. */
@Configuration(proxyBeanMethods = false)
@EnableRabbit
public class WithSpring {
    private static final String RUN = "spring-" + UUID.randomUUID();
    private static final String ORDERS = RUN + ".orders";
    private static final String INVOICES = RUN + ".invoices";
    private static final String PRICES = RUN + ".prices";
    private static final String DEAD = RUN + ".dead";
    private static final int HOPELESS = -1;
    private static final long PATIENCE = 40_000;

    private final CachingConnectionFactory connections;
    private final RabbitTemplate transacted;
    private final Map<Integer, Integer> attempts = new ConcurrentHashMap<>();
    private final CountDownLatch inTransaction = new CountDownLatch(1);
    private final CountDownLatch pastMidway = new CountDownLatch(1);

    WithSpring(CachingConnectionFactory connections) {
        this.connections = connections;
        transacted = new RabbitTemplate(connections);
        transacted.setChannelTransacted(true);
    }

    @Bean
    RabbitAdmin admin() {
        return new RabbitAdmin(connections);
    }

    @Bean
    Declarables queues() {
        return new Declarables(
                QueueBuilder.durable(ORDERS).quorum().deadLetterExchange("").deadLetterRoutingKey(DEAD).build(),
                QueueBuilder.durable(INVOICES).build(),
                QueueBuilder.durable(PRICES).ttl(600_000).build(),
                QueueBuilder.durable(DEAD).build());
    }

    @Bean
    SimpleRabbitListenerContainerFactory rabbitListenerContainerFactory() {
        var factory = new SimpleRabbitListenerContainerFactory();
        factory.setConnectionFactory(connections);
        factory.setChannelTransacted(true);
        factory.setReceiveTimeout(100L);
        factory.setAdviceChain(RetryInterceptorBuilder.stateless()
                .maxRetries(2)
                .backOffOptions(2, 2, 10)
                .recoverer(new RejectAndDontRequeueRecoverer())
                .build());
        return factory;
    }

    /** Each order fails once. The hopeless one always fails, after it has sent an invoice that must be rolled back. */
    @RabbitListener(queues = "${run}.orders")
    void charge(String body) throws InterruptedException {
        int order = Integer.parseInt(body);
        if (attempts.merge(order, 1, Integer::sum) == 1) {
            throw new IllegalStateException("the bank does not answer");
        }
        transacted.convertAndSend(INVOICES, body);
        inTransaction.countDown();
        pastMidway.await();
        if (order == HOPELESS) {
            throw new IllegalStateException("the bank refuses");
        }
    }

    @RabbitListener(queues = "${run}.prices")
    String price(String product) {
        return product + " costs 40";
    }

    private void order(int from, int to, boolean commit) {
        new TransactionTemplate(new RabbitTransactionManager(connections)).executeWithoutResult(transaction -> {
            IntStream.range(from, to).forEach(order -> transacted.convertAndSend(ORDERS, Integer.toString(order)));
            if (!commit) {
                transaction.setRollbackOnly();
            }
        });
    }

    private void run() throws Exception {
        order(100, 110, false);
        order(0, 10, true);
        inTransaction.await();
        // The test may kill a broker now.
        System.out.println("<midway>");
        System.in.read();
        pastMidway.countDown();
        order(10, 20, true);

        var template = new RabbitTemplate(connections);
        var invoices = new ArrayList<Integer>();
        while (invoices.size() < 20) {
            var invoice = template.receiveAndConvert(INVOICES, PATIENCE);
            invoices.add(Integer.valueOf((String) Objects.requireNonNull(invoice, "no invoice after " + invoices)));
        }
        expect(invoices.stream().sorted().toList(), IntStream.range(0, 20).boxed().toList(), "invoices");

        order(HOPELESS, HOPELESS + 1, true);
        var dead = Objects.requireNonNull(template.receive(DEAD, PATIENCE), "no dead letter");
        var death = dead.getMessageProperties().getXDeathHeader().get(0);
        expect(new String(dead.getBody()), Integer.toString(HOPELESS), "the dead letter");
        expect(List.of(death.get("reason"), death.get("count")), List.of("rejected", 1L), "its death");
        expect(attempts.get(HOPELESS), 3, "its attempts");
        expect(template.receiveAndConvert(INVOICES), null, "an invoice that is double or was rolled back");

        template.setReplyTimeout(PATIENCE);
        expect(template.convertSendAndReceive(PRICES, (Object) "apple"), "apple costs 40", "the reply");
        template.stop();
    }

    private static void expect(Object found, Object wanted, String what) {
        if (!Objects.equals(found, wanted)) {
            throw new AssertionError(what + ": expected " + wanted + ", got " + found);
        }
    }

    public static void main(String[] arguments) throws Exception {
        CompletableFuture.delayedExecutor(120, TimeUnit.SECONDS).execute(() -> {
            System.err.println("not done after 120 s");
            Runtime.getRuntime().halt(1);
        });
        System.setProperty("run", RUN);
        var uri = URI.create(arguments[0]);
        try (var context = new AnnotationConfigApplicationContext()) {
            context.registerBean(CachingConnectionFactory.class, () -> new CachingConnectionFactory(uri));
            context.register(WithSpring.class);
            context.refresh();
            context.getBean(WithSpring.class).run();
        }
        System.out.println("Spring wrote 20 invoices, each once, and dead-lettered one order");
    }
}
