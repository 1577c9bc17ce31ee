package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.http.HttpHeaders;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;
import java.util.logging.Handler;
import java.util.logging.LogRecord;
import java.util.logging.Logger;

/** A client whose requests a test can watch, hold and break, with the messages that it logs. */
final class ClientFixture implements AutoCloseable, Transport {
    static final Duration LONG_TIMEOUT = Duration.ofMinutes(2);

    /** A request, and how to let it reach its node. */
    record SentRequest(String url, String body, Work<Reply> forward) {
        boolean hasOperation(String op) {
            return url.endsWith("/" + op) || body.contains("\"op\":\"" + op + "\"");
        }

        Reply forwardToNode() throws Exception {
            return forward.run(null);
        }
    }

    interface Network {
        Reply handle(SentRequest request) throws Exception;
    }

    final List<SentRequest> sent = new CopyOnWriteArrayList<>();
    final List<String> logged = new CopyOnWriteArrayList<>();
    final Onced onced;
    volatile Network network = SentRequest::forwardToNode;
    volatile boolean unversioned; // whether its records are like those of 0.9.0

    private final HttpTransport http =
            new HttpTransport(null, null, TlsFiles.withKeyBesideCertificate(null, null), new Log());
    private final Logger logger = Logger.getLogger("io.github.onced");
    private final Handler handler = new Handler() {
        @Override
        public void publish(LogRecord record) {
            logged.add(record.getMessage());
        }

        @Override
        public void flush() {}

        @Override
        public void close() {}
    };

    ClientFixture(Onced.Builder builder) {
        onced = new Onced(new EventLoop(), new Log(), this, builder.buildSettings(false), JacksonCodec.STANDARD, null);
        logger.addHandler(handler);
        logger.setUseParentHandlers(false);
    }

    static Onced.Builder withLongTimeouts(Onced.Builder builder) {
        return builder.budget(LONG_TIMEOUT).settleTimeout(LONG_TIMEOUT).tryTimeout(Duration.ofSeconds(30));
    }

    static Call randomCall() {
        return Call.key("test", UUID.randomUUID());
    }

    static void waitUntil(String what, BooleanSupplier reached) throws InterruptedException {
        long end = System.nanoTime() + LONG_TIMEOUT.toNanos();
        while (!reached.getAsBoolean()) {
            assertTrue(System.nanoTime() < end, what);
            Thread.sleep(5);
        }
    }

    static String keyStatus(Onced onced, Call call) {
        return onced.get(call.storedKey()).map(KeyRecord::status).orElse("none");
    }

    static Reply newReply(int status, String body, String... headers) {
        Map<String, List<String>> all = new HashMap<>();
        for (int i = 0; i < headers.length; i += 2) {
            all.put(headers[i], List.of(headers[i + 1]));
        }
        return new Reply(status, HttpHeaders.of(all, (name, value) -> true), body);
    }

    long countRequests(String op) {
        return sent.stream().filter(request -> request.hasOperation(op)).count();
    }

    boolean hasLogged(String text) {
        return logged.stream().anyMatch(line -> line.contains(text));
    }

    @Override
    public Reply sendBlocking(String url, Map<String, String> headers, String body)
            throws IOException, InterruptedException {
        Map<String, String> passed = new HashMap<>(headers);
        if (unversioned) {
            passed.remove(Digest.VERSION_HEADER);
        }
        SentRequest request =
                new SentRequest(url, body == null ? "" : body, none -> http.sendBlocking(url, passed, body));
        sent.add(request);
        try {
            return network.handle(request);
        } catch (IOException | InterruptedException e) {
            throw e;
        } catch (Exception e) {
            throw new IOException(e);
        }
    }

    @Override
    public void close() {
        onced.close();
        logger.removeHandler(handler);
        logger.setUseParentHandlers(true);
    }
}
