package chaospath;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.net.httpserver.HttpServer;
import io.github.onced.NotStarted;
import io.github.onced.spring.Once;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import javax.sql.DataSource;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.core.KafkaTemplate;

/** The service of ../service.go as a Spring Kafka consumer. ../queue.go sends its messages and reads its replies. */
@EnableAutoConfiguration
@Import(Consumer.Payments.class)
public class Consumer {
    private static final ObjectMapper JSON = new ObjectMapper();

    record Payment(long order, long beforeMs, long afterMs, int copies) {}

    record Reply(String receipt, String body, boolean replayed) {}

    /** One delivery of a record. It notes whether the work ran. */
    public record Message(ConsumerRecord<String, String> record, Payment payment, AtomicBoolean ran) {
        Message(ConsumerRecord<String, String> record) throws IOException {
            this(record, JSON.readValue(record.value(), Payment.class), new AtomicBoolean());
        }

        public String header(String name) {
            byte[] value = record.headers().lastHeader(name).value();
            return value == null ? "" : new String(value, UTF_8);
        }
    }

    /** The guarded work. */
    public static class Payments {
        private static final String KEY =
                "@kafkaCall.of(#message.record(), #message.header('customer'), #message.header('key'))";

        private final DataSource ledger;
        private final Set<String> troubled = ConcurrentHashMap.newKeySet();

        Payments(DataSource ledger) {
            this.ledger = ledger;
        }

        @Once(key = KEY)
        public String plain(Message message) throws InterruptedException, SQLException {
            try (Connection connection = connect()) {
                return pay(message, new SingleConnectionDataSource(connection, true));
            }
        }

        @Once(key = KEY, tx = true)
        public String tx(Message message) throws InterruptedException {
            return pay(message, ledger);
        }

        private Connection connect() {
            try {
                return ledger.getConnection();
            } catch (SQLException e) {
                throw new NotStarted("the ledger is away", e);
            }
        }

        private String pay(Message message, DataSource db) throws InterruptedException {
            message.ran().set(true);
            // A message that is delivered again keeps its header, and must get through.
            String trouble = message.header("trouble");
            boolean fails = !trouble.isEmpty() && troubled.add(message.header("message"));
            Thread.sleep(message.payment().beforeMs());
            if (fails && trouble.equals("before")) {
                throw new IllegalStateException("trouble before the effect");
            }
            long order = message.payment().order();
            String receipt = new JdbcTemplate(db).queryForObject("SELECT pay(?, '')", String.class, order);
            Thread.sleep(message.payment().afterMs());
            if (fails) {
                throw new IllegalStateException("trouble after the effect");
            }
            return receipt;
        }
    }

    private final Payments payments;
    private final KafkaTemplate<String, String> kafka;

    Consumer(Payments payments, KafkaTemplate<String, String> kafka) {
        this.payments = payments;
        this.kafka = kafka;
    }

    @KafkaListener(topics = "plain", groupId = "plain")
    public void plain(ConsumerRecord<String, String> record) throws Exception {
        Message message = new Message(record);
        reply(message, payments.plain(message));
    }

    @KafkaListener(topics = "tx", groupId = "tx")
    public void tx(ConsumerRecord<String, String> record) throws Exception {
        Message message = new Message(record);
        reply(message, payments.tx(message));
    }

    private void reply(Message message, String receipt) throws Exception {
        Reply reply = new Reply(
                receipt,
                receipt.repeat(message.payment().copies()),
                !message.ran().get());
        String value = JSON.writeValueAsString(reply);
        kafka.send(new ProducerRecord<>(
                        "replies", 0, "", value, message.record().headers()))
                .get();
    }

    /** Starts the listeners, and reports on $PORT that it is ready while each has a partition. */
    public static void main(String[] args) throws IOException {
        var listeners = SpringApplication.run(Consumer.class, args).getBean(KafkaListenerEndpointRegistry.class);
        int port = Integer.parseInt(System.getenv("PORT"));
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", port), 0);
        server.createContext("/ready", exchange -> {
            boolean ready = listeners.getListenerContainers().stream()
                    .allMatch(listener -> listener.isRunning()
                            && !listener.getAssignedPartitions().isEmpty());
            exchange.sendResponseHeaders(ready ? 200 : 503, -1);
            exchange.close();
        });
        server.start();
    }
}
