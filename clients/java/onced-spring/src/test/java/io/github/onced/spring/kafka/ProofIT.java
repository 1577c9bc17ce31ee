package io.github.onced.spring.kafka;

import static io.github.onced.spring.kafka.KafkaFixture.await;
import static io.github.onced.spring.kafka.KafkaFixture.header;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.stream.IntStream;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.assertj.core.api.SoftAssertions;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.CleanupMode;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.api.parallel.Isolated;
import org.springframework.boot.SpringBootVersion;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** Kills consumers and the cluster's leader under load, and counts rows in a table that has no unique constraint. */
@Isolated
class ProofIT {
    private static final boolean LONG = "1".equals(System.getenv("ONCED_LONG"));
    private static final int MESSAGES = LONG ? 5000 : 600;
    private static final List<String> FAULTS =
            LONG ? List.of("kill", "leader", "stop", "both", "kill") : List.of("leader", "kill");
    private static final List<String> GROUPS = List.of("tx-a", "tx-b", "plain-a", "plain-b");
    private static final int PARTITIONS = 6;

    @TempDir(cleanup = CleanupMode.ON_SUCCESS)
    Path logs;

    private final String topic = KafkaFixture.createTopicWithDeadLetters(PARTITIONS);
    private final SingleConnectionDataSource database = new SingleConnectionDataSource(KafkaFixture.JDBC, true);
    private final JdbcTemplate sql = new JdbcTemplate(database);
    private final List<Consumer> started = new ArrayList<>();
    private int sent;

    ProofIT() throws Exception {}

    private record Consumer(Process process, Path log) {
        long countLogLines(String text) throws IOException {
            return new String(Files.readAllBytes(log), UTF_8)
                    .lines()
                    .filter(line -> line.contains(text))
                    .count();
        }

        void awaitLogLine(String text, long before) throws Exception {
            await("'" + text + "' is in " + log, () -> {
                assertThat(process.isAlive()).as(log + " is alive").isTrue();
                return countLogLines(text) > before;
            });
        }

        void sendCommand(String line) throws Exception {
            long before = countLogLines("obeyed " + line);
            process.getOutputStream().write((line + "\n").getBytes(UTF_8));
            process.getOutputStream().flush();
            awaitLogLine("obeyed " + line, before);
        }
    }

    @AfterEach
    void end() {
        started.forEach(consumer -> consumer.process.destroyForcibly().onExit().join());
        database.destroy();
    }

    @Test
    void nothingIsLostAndNothingRunsTwice() throws Exception {
        sql.execute("CREATE TABLE IF NOT EXISTS handled (consumer_group text, id text, redrives int)");
        sql.execute("CREATE TABLE IF NOT EXISTS onced_effects (effect_id text PRIMARY KEY, outcome text,"
                + " created_at timestamptz NOT NULL DEFAULT now())");
        List<Consumer> alive = new ArrayList<>(List.of(startConsumer(), startConsumer()));
        int wave = MESSAGES / FAULTS.size();
        for (String fault : FAULTS) {
            for (Consumer consumer : alive) {
                consumer.sendCommand("thaw"); // it has started
            }
            // The oldest consumer is caught inside its work. The faults hit the others wherever they are.
            Consumer victim = alive.get(0);
            await("it has partitions in each group", () -> hasPartitions(victim));
            long rows = countRows();
            sendMessages(wave / 2);
            await("the consumers are at work", () -> countRows() > rows + wave / 4);
            long tx = victim.countLogLines("frozen tx");
            long plain = victim.countLogLines("frozen plain");
            victim.sendCommand("freeze");
            sendMessages(wave - wave / 2);
            victim.awaitLogLine("frozen tx", tx);
            victim.awaitLogLine("frozen plain", plain);

            String leader = fault.equals("leader") || fault.equals("both") ? runClusterScript("leader") : null;
            if (leader != null) {
                runClusterScript("kill", leader);
            }
            if (fault.equals("leader") || fault.equals("stop")) {
                victim.sendCommand("thaw");
            }
            if (!fault.equals("leader")) {
                ProcessHandle process = victim.process.toHandle(); // which leaves its input open
                assertThat(fault.equals("stop") ? process.destroy() : process.destroyForcibly())
                        .isTrue();
                victim.process.waitFor();
                alive.remove(0);
                if (sent < MESSAGES) {
                    alive.add(startConsumer());
                }
            }
            if (leader != null) {
                await("another node leads", () -> !runClusterScript("leader").equals(leader));
                runClusterScript("restart", leader);
            }
        }
        for (String group : GROUPS) {
            // The deadline is for a standstill: a busy machine may need long for all of them.
            while (KafkaFixture.committedRecords(topic + "-" + group) < MESSAGES) {
                long rows = countRows();
                await(
                        group + " goes on",
                        () -> countRows() > rows || KafkaFixture.committedRecords(topic + "-" + group) == MESSAGES);
            }
        }
        SoftAssertions.assertSoftly(this::assertNothingLostOrRepeated);
    }

    private void assertNothingLostOrRepeated(SoftAssertions softly) {
        Set<String> all = new HashSet<>(
                IntStream.range(0, MESSAGES).mapToObj(i -> "m-" + i).toList());
        var letters = KafkaFixture.readAllRecords(topic + "-dlt");
        for (String name : GROUPS) {
            String group = topic + "-" + name;
            List<String> rows =
                    sql.queryForList("SELECT id FROM handled WHERE consumer_group = ?", String.class, group);
            var dead = letters.stream()
                    .filter(letter -> header(letter, "onced-group").equals(group))
                    .toList();
            Set<String> lost = new HashSet<>(all);
            rows.forEach(lost::remove);
            dead.forEach(letter -> lost.remove(KafkaFixture.valueText(letter)));
            List<String> committed = new ArrayList<>();
            List<String> left = new ArrayList<>();
            for (JsonNode record : listKeyRecords((name.endsWith("a") ? "kafka:" : "kafka-at:") + group + ":")) {
                (record.path("status").asText().equals("committed") ? committed : left)
                        .add(record.path("key").asText());
            }
            int twice = rows.size() - new HashSet<>(rows).size();
            System.out.printf(
                    "Boot %s, %s: %d messages, %d rows, %d twice, %d lost, %d dead letters, %d keys left%n",
                    SpringBootVersion.getVersion(),
                    name,
                    MESSAGES,
                    rows.size(),
                    twice,
                    lost.size(),
                    dead.size(),
                    left.size());

            softly.assertThat(twice).as(name + ": rows written twice").isZero();
            softly.assertThat(lost).as(name + ": messages lost").isEmpty();
            softly.assertThat(committed.size() + left.size())
                    .as(name + ": keys")
                    .isEqualTo(MESSAGES);
            if (name.startsWith("tx")) {
                softly.assertThat(rows.size()).as(name + ": rows").isEqualTo(MESSAGES);
                softly.assertThat(left).as(name + ": keys left").isEmpty();
            } else {
                softly.assertThat(dead.stream().map(letter -> header(letter, "onced-key")))
                        .as(name + ": the dead letters name each key that is left")
                        .containsAll(left);
            }
        }

        // The faults must have hit something.
        long redriven = sql.queryForObject(
                "SELECT count(*) FROM handled WHERE consumer_group LIKE ? AND redrives > 0", Long.class, topic + "%");
        long uncertain = letters.stream()
                .filter(letter -> header(letter, "onced-cause").equals("idempotency_uncertain"))
                .count();
        long kills = FAULTS.stream()
                .filter(f -> f.equals("kill") || f.equals("both"))
                .count();
        System.out.printf(
                "faults %s: %d rows come from a redrive, %d keys became uncertain%n", FAULTS, redriven, uncertain);
        softly.assertThat(redriven).as("rows from a redrive").isGreaterThanOrEqualTo((kills + 1) / 2);
        softly.assertThat(uncertain).as("uncertain dead letters").isGreaterThanOrEqualTo(kills);
    }

    private boolean hasPartitions(Consumer consumer) throws Exception {
        List<String> groups = GROUPS.stream().map(name -> topic + "-" + name).toList();
        return KafkaFixture.ADMIN.describeConsumerGroups(groups).describedGroups().values().stream()
                .allMatch(group -> group.toCompletionStage()
                        .thenApply(found -> found.members().stream()
                                .anyMatch(member -> member.clientId().startsWith(consumer.log.getFileName() + "-")
                                        && !member.assignment()
                                                .topicPartitions()
                                                .isEmpty()))
                        .exceptionally(notYet -> false)
                        .toCompletableFuture()
                        .join());
    }

    private long countRows() {
        return sql.queryForObject("SELECT count(*) FROM handled", Long.class);
    }

    private void sendMessages(int count) throws Exception {
        List<ProducerRecord<byte[], byte[]>> records = new ArrayList<>();
        for (int i = 0; i < count; i++, sent++) {
            byte[] id = ("m-" + sent).getBytes(UTF_8);
            records.add(new ProducerRecord<>(topic, sent % PARTITIONS, id, id));
        }
        KafkaFixture.send(records);
    }

    private Consumer startConsumer() throws IOException {
        Path log = logs.resolve("consumer-" + started.size());
        List<String> command = new ArrayList<>(List.of(
                Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-Xmx256m",
                "-XX:TieredStopAtLevel=1",
                "-XX:+UseSerialGC",
                "-XX:-UsePerfData",
                "-cp",
                System.getProperty("java.class.path"),
                ProofConsumer.class.getName(),
                "--topic=" + topic,
                "--spring.kafka.consumer.client-id=" + log.getFileName(),
                "--logging.level.org.apache.kafka.common.utils=error", // the groups share that id
                // Shorter than the lease, so that the next consumer finds the key in flight.
                "--spring.kafka.consumer.properties.session.timeout.ms=5000",
                "--spring.kafka.consumer.properties.heartbeat.interval.ms=500"));
        command.addAll(KafkaFixture.bootArguments());
        Process process = new ProcessBuilder(command)
                .redirectErrorStream(true)
                .redirectOutput(log.toFile())
                .start();
        started.add(new Consumer(process, log));
        return started.get(started.size() - 1);
    }

    private static JsonNode listKeyRecords(String prefix) {
        try {
            String json = runCommand(
                    KafkaFixture.requireEnvironmentVariable("ONCED_BIN"),
                    "key",
                    "ls",
                    "--all",
                    "--prefix",
                    prefix,
                    "-o",
                    "json");
            return new ObjectMapper().readTree(json).path("records");
        } catch (Exception e) {
            throw new AssertionError(e);
        }
    }

    private static String runClusterScript(String... arguments) throws Exception {
        List<String> command = new ArrayList<>(List.of("../../../scripts/cluster.sh"));
        command.addAll(List.of(arguments));
        return runCommand(command.toArray(String[]::new));
    }

    private static String runCommand(String... command) throws Exception {
        Process process = new ProcessBuilder(command).start();
        String output = new String(process.getInputStream().readAllBytes(), UTF_8);
        String errors = new String(process.getErrorStream().readAllBytes(), UTF_8);
        assertThat(process.waitFor())
                .as(String.join(" ", command) + ": " + errors)
                .isZero();
        return output.strip();
    }
}
