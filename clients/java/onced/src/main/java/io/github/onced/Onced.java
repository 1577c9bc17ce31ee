package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;

/**
 * Runs something only once: a charge, an e-mail, a job.
 *
 * <pre>{@code
 * Receipt receipt = onced.once(Call.key("charge", order.id()).request(order), Receipt.class, attempt -> bank.pay(order));
 * }</pre>
 *
 * However often this is called, and on however many machines, the bank is asked once, and all callers get the same
 * receipt. Create one client, share it between threads, and close it before the program ends.
 */
public final class Onced implements AutoCloseable {
    /** The version of this client. */
    public static final String VERSION = "0.10.0";

    private static final long MAX_SILENCE_MS = 5000; // close stops waiting for a cluster that is silent for this long
    private static final ThreadLocal<Boolean> COMPLETING = ThreadLocal.withInitial(() -> false);

    final ResultEncoding results;
    final ClusterClient cluster;
    private final EventLoop loop;
    private final Transport transport;
    private final Codec codec;
    private final Executor executor;
    private final AtomicInteger activeCalls = new AtomicInteger();
    private final CallCounters counts = new CallCounters();
    private final AtomicBoolean closed = new AtomicBoolean();

    Onced(EventLoop loop, Log log, Transport transport, Settings settings, Codec codec, Executor executor) {
        this.loop = loop;
        this.transport = transport;
        this.codec = codec;
        this.executor = executor;
        results = new ResultEncoding(codec, log);
        cluster = new ClusterClient(loop, log, transport, settings);
    }

    /** Returns a client that is configured by the ONCED_ variables. */
    public static Onced create() {
        return builder().build();
    }

    /** Returns a builder. What it leaves open comes from the ONCED_ variables. */
    public static Builder builder() {
        return new Builder(System.getenv());
    }

    /** Returns the namespace of this client's keys. */
    public String namespace() {
        return cluster.settings.namespace();
    }

    /**
     * Runs the work in this thread if it has not been done, and otherwise returns the recorded result. The work says
     * how it ended:
     *
     * <ul>
     *   <li>It returns a value, which is recorded. A future is awaited first.
     *   <li>It throws {@link NotStarted}: the key is released, and the next call runs.
     *   <li>It throws {@link Failed}: the failure is recorded, and every later call gets it.
     *   <li>It throws anything else: the key is uncertain, and the work does not run again. The caller gets {@link
     *       Uncertain}, or an {@link Error} as it is.
     * </ul>
     *
     * An interrupt before the work starts causes {@link NotStarted}. The thread stays interrupted.
     *
     * @throws Refused if nothing ran
     * @throws Unrecorded if the work has ended, but the cluster does not know
     * @throws NotReplayable if the work was done before, and its result cannot be returned
     * @throws IllegalArgumentException if the request cannot be compared or the type is lazy. Nothing was claimed
     * @throws IllegalStateException inside a transaction, without {@link Call#outsideDatabase}. Nothing was claimed
     */
    public <T> T once(Call call, Class<T> type, Work<? extends T> work) {
        return once(call, ResultType.of(type), work);
    }

    /** The same as {@link #once(Call, Class, Work)}, for a generic type. */
    @SuppressWarnings("unchecked")
    public <T> T once(Call call, ResultType<T> type, Work<? extends T> work) {
        GuardedRun run = createAndRegisterRun(call, type, work);
        Runnable resume = () -> {};
        try {
            resume = OpenTransactions.suspendIfFinished();
            return (T) run.runBlocking();
        } finally {
            activeCalls.decrementAndGet();
            resume.run();
        }
    }

    /**
     * Like {@link #once(Call, Class, Work)}, but no thread waits. The work starts in the builder's executor, and the key
     * is settled when its stage completes.
     *
     * <p>If you cancel the future before the work starts, nothing runs and the key is released. Work that has started
     * goes on, and its outcome is recorded.
     */
    public <T> CompletableFuture<T> onceAsync(
            Call call, Class<T> type, Work<? extends CompletionStage<? extends T>> work) {
        return onceAsync(call, ResultType.of(type), work);
    }

    /** The same as {@link #onceAsync(Call, Class, Work)}, for a generic type. */
    @SuppressWarnings("unchecked")
    public <T> CompletableFuture<T> onceAsync(
            Call call, ResultType<T> type, Work<? extends CompletionStage<? extends T>> work) {
        GuardedRun run = createAndRegisterRun(call, type, work);
        CompletableFuture<T> result = new CompletableFuture<>();
        result.whenComplete((value, error) -> {
            if (!run.outcome.isDone()) {
                run.cancelUnlessWorkStarted(error == null ? new CancellationException() : error);
            }
        });
        run.outcome.whenComplete((value, error) -> {
            COMPLETING.set(true);
            if (error == null) {
                result.complete((T) value);
            } else {
                result.completeExceptionally(error);
            }
            COMPLETING.remove();
            activeCalls.decrementAndGet();
        });
        run.startAsync(executor);
        return result;
    }

    private GuardedRun createAndRegisterRun(Call call, ResultType<?> type, Work<?> work) {
        Objects.requireNonNull(call, "the call is null");
        Objects.requireNonNull(work, "the work is null");
        Lazy.rejectUnsupportedResultType(
                Objects.requireNonNull(type, "the result's type is null").type());
        if (!call.transactional && !call.identity.outsideDatabase) {
            OpenTransactions.rejectIfOpen(call);
        }
        ReserveCall reserveCall = new ReserveCall(cluster, call, codec);
        GuardedRun run = new GuardedRun(loop, results, call, reserveCall, type.type(), work);
        if (call.delivery != null) {
            call.delivery.registerKeyOrRefuseReuse(call.key, run.outcome);
        }
        activeCalls.incrementAndGet();
        if (closed.get()) {
            activeCalls.decrementAndGet();
            IllegalStateException refusal = new IllegalStateException("the onced client is closed");
            run.outcome.completeExceptionally(refusal);
            throw refusal;
        }
        run.outcome.whenComplete((value, error) -> counts.countCallByOutcome(run.wasClaimGranted(), error));
        return run;
    }

    /**
     * Records that the work of an uncertain attempt was done. The key and the fencing token are those of an {@link
     * Uncertain} or {@link Unrecorded}.
     *
     * @throws Refused if it is not recorded. After {@link Unavailable} the client keeps trying
     */
    public void commit(String key, String token, Object response) {
        sendOutcome("commit", newSettleBody(key, token), results.encodeAndCheckRoundTrip(response));
    }

    /** Like {@link #commit}, for work that has failed for good. */
    public void fail(String key, String token, Failed failure) {
        ObjectNode body = newSettleBody(key, token).put("errorCode", failure.code());
        if (failure.allAttempts) {
            body.put("allAttempts", true);
        }
        Object given = failure.givenResponse;
        sendOutcome(
                "fail",
                body,
                given == null || given instanceof EncodedResult ? (EncodedResult) given : results.encode(given));
    }

    private void sendOutcome(String op, ObjectNode body, EncodedResult response) {
        runOnLoopAndWait(() -> cluster.sendOutcomeOrQueueRetry(
                Outcome.fromEncodedResponse(op, body, response, cluster.nodes.protocol.generation)));
    }

    /**
     * Records that the work of an uncertain attempt was not done, and will not be. The next call runs it.
     *
     * @throws Refused if it is not recorded. The code "idempotency_stale_token" means that the attempt no longer holds
     *     the key
     */
    public void release(String key, String token) {
        String body = newSettleBody(key, token).put("reason", "not started").toString();
        runOnLoopAndWait(() -> cluster.sendSettle("release", key, body, cluster.settleDeadline(), false));
    }

    private static ObjectNode newSettleBody(String key, String token) {
        if (token == null || !token.matches("\\d{1,20}")) {
            throw new IllegalArgumentException("a fencing token is a number, not " + token);
        }
        return Json.newObject().put("key", Keys.requireValidStoredKey(key)).put("token", token);
    }

    /** Returns the record of a key, if it has one. The key is in the form of {@link Call#storedKey}. */
    public Optional<KeyRecord> get(String key) {
        String stored = Keys.requireValidStoredKey(key);
        try {
            JsonNode record = runOnLoopAndWait(() -> cluster.getRecord(stored));
            return Optional.of(new KeyRecord(
                    key, record.path("status").asText(), record.path("attempt").asInt(), record.toString()));
        } catch (Refused e) {
            if (e.code().equals("idempotency_not_found")) {
                return Optional.empty();
            }
            throw e;
        }
    }

    /** Waits for a call that has a deadline. An interrupt stays set. */
    private <T> T runOnLoopAndWait(Supplier<CompletableFuture<T>> task) {
        try {
            return loop.submit(task).join();
        } catch (CompletionException e) {
            throw e.getCause() instanceof Refused refused ? (Refused) refused.fillInStackTrace() : e;
        }
    }

    /** Returns how many outcomes wait in memory for the cluster to come back. */
    public int unrecorded() {
        return cluster.outcomeRetryQueue.size();
    }

    /**
     * Returns how many guarded calls have ended in each way: "executed", "replayed", or the error in snake case, such as
     * "in_flight". The names are always the same.
     */
    public Map<String, Long> counts() {
        return counts.snapshot();
    }

    /**
     * Refuses new guarded calls, and waits for those in progress and for the keys that are still to be released, for at
     * most the settle timeout. Outcomes that are kept get one more try, and are then logged as errors. Each key that
     * is not released is logged as a warning. An interrupt stays set, and does not end the wait.
     */
    @Override
    public void close() {
        if (closed.getAndSet(true)) {
            return;
        }
        int own = GuardedRun.CURRENT_ATTEMPT.get() != null || COMPLETING.get() ? 1 : 0;
        long deadline = cluster.settleDeadline();
        long busy = loop.nowMillis();
        while (loop.nowMillis() < deadline) {
            if (activeCalls.get() > own) {
                busy = loop.nowMillis();
            } else if (runOnLoopAndWait(() -> CompletableFuture.completedFuture(cluster.hasNoBackgroundWork()))
                    || loop.nowMillis() > Math.max(busy, cluster.nodes.protocol.lastDecisionAt) + MAX_SILENCE_MS) {
                break;
            }
            runOnLoopAndWait(() -> loop.sleep(5, new EventLoop.Cancellation()));
        }
        runOnLoopAndWait(cluster.outcomeRetryQueue::flushAndClose);
        runOnLoopAndWait(cluster.abandonQueue::close);
        if (activeCalls.get() > own || cluster.backgroundTasks.get() > 0) {
            cluster.log.warnOnce(
                    "the client was closed before all calls had ended: if the process ends now, their keys may become uncertain");
        }
        transport.disconnect();
    }

    /** How to reach the cluster. An ONCED_ variable that is empty counts as unset. */
    public static final class Builder {
        private final Map<String, String> environment;
        private List<String> endpoints;
        private String namespace;
        private Codec codec = JacksonCodec.STANDARD;
        private String token;
        private Path tokenFile;
        private Path caFile;
        private Path clientCertificate;
        private String lineage;
        private Duration budget = Duration.ofSeconds(10);
        private Duration tryTimeout = Duration.ofSeconds(5);
        private Duration settleTimeout = Duration.ofSeconds(30);
        private boolean discovery = true;
        private boolean batching = true;
        private int maxConnections = 48;
        private Executor executor;
        private boolean inMemory;
        private MemoryCluster memory;

        Builder(Map<String, String> environment) {
            this.environment = environment;
        }

        /**
         * Sets the base URLs of nodes, the nearest first. A text may have several, with commas. The default is
         * ONCED_ENDPOINTS, or else http://127.0.0.1:4747.
         */
        public Builder endpoints(String... urls) {
            return endpoints(Arrays.asList(urls));
        }

        /** The same as {@link #endpoints(String...)}. An empty list never stands for the default address. */
        public Builder endpoints(List<String> urls) {
            urls.forEach(url -> Objects.requireNonNull(url, "an endpoint is null"));
            endpoints = Endpoints.parse(urls);
            return this;
        }

        /** Sets the namespace of the keys. The default is "default", unless ONCED_NAMESPACE names another: then build fails. */
        public Builder namespace(String name) {
            namespace = requireValidNamespaceName(name);
            return this;
        }

        static String requireValidNamespaceName(String name) {
            if (name == null || !name.matches("[a-z0-9][a-z0-9._-]{0,62}")) {
                throw new IllegalArgumentException(
                        "a namespace has up to 63 lower-case letters, digits and . _ -, unlike \"" + name + "\"");
            }
            return name;
        }

        /** Sets how results are written and read. The default is a mapper of Jackson that keeps digits and zones. */
        public Builder codec(Codec codec) {
            this.codec = Objects.requireNonNull(codec, "the codec is null");
            return this;
        }

        /** Sets the API token, or none with "". The default is ONCED_TOKEN. Without TLS it goes only to this machine. */
        public Builder token(String token) {
            this.token = Objects.requireNonNull(token, "the API token is null");
            return this;
        }

        /** Sets a file with the API token, which is read again when it changes. The default is ONCED_TOKEN_FILE. */
        public Builder tokenFile(Path file) {
            tokenFile = Objects.requireNonNull(file, "the token's file is null");
            return this;
        }

        /** Sets a PEM file with the authorities of https nodes. The default is ONCED_CA_FILE, or else the JVM's. */
        public Builder caFile(Path file) {
            caFile = Objects.requireNonNull(file, "the CA file is null");
            return this;
        }

        /** Sets a PEM certificate, with its key in the same file or beside it. The default is ONCED_CLIENT_CERT. */
        public Builder clientCertificate(Path file) {
            clientCertificate = Objects.requireNonNull(file, "the certificate's file is null");
            return this;
        }

        /**
         * Accepts only the cluster with this lineage, as {@code onced status} shows it; "any" accepts all. The default
         * is ONCED_LINEAGE, or else that of the first node that responds.
         */
        public Builder lineage(String lineage) {
            this.lineage = lineage;
            return this;
        }

        /** Sets how long a claim may take to be decided, besides its wait. The default is 10 s. */
        public Builder budget(Duration budget) {
            this.budget = Call.requireDurationInRange(1, "budget", budget);
            return this;
        }

        /** Sets after how long the next node is tried. The default is 5 s. */
        public Builder tryTimeout(Duration timeout) {
            tryTimeout = Call.requireDurationInRange(1, "tryTimeout", timeout);
            return this;
        }

        /** Sets how long a call waits until its outcome is recorded, before {@link Unrecorded}. The default is 30 s. */
        public Builder settleTimeout(Duration timeout) {
            settleTimeout = Call.requireDurationInRange(1, "settleTimeout", timeout);
            return this;
        }

        /** Sets whether the client asks the cluster for its other nodes, and uses them. The default is true. */
        public Builder discovery(boolean on) {
            discovery = on;
            return this;
        }

        /** Sets whether concurrent calls share requests. An idle client always sends at once. The default is true. */
        public Builder batching(boolean on) {
            batching = on;
            return this;
        }

        /** Sets the most connections to one node, at least 8. Further calls queue. The default is 48. */
        public Builder maxConnections(int most) {
            if (most < 8) {
                throw new IllegalArgumentException("maxConnections must be at least 8, not " + most);
            }
            maxConnections = most;
            return this;
        }

        /** Sets where the work of onceAsync starts. The default starts a daemon thread whenever none is free. */
        public Builder executor(Executor executor) {
            this.executor = Objects.requireNonNull(executor, "the executor is null");
            return this;
        }

        /**
         * Sets whether the client keeps its keys in its own memory, and calls no cluster. <b>This is only for tests</b>:
         * another client, or a restart, runs the work again. Its time stands still: see {@link MemoryCluster}.
         */
        public Builder inMemory(boolean on) {
            inMemory = on;
            return this;
        }

        Builder useMemoryCluster(MemoryCluster cluster) {
            memory = cluster;
            return inMemory(true);
        }

        /**
         * Returns the client. It makes no call yet.
         *
         * @throws IllegalArgumentException if a setting, a variable or a file cannot be used
         */
        public Onced build() {
            Log log = new Log();
            if (inMemory) {
                log.warnOnce(
                        "the keys are in memory, which is only for tests: another process runs the same work again");
                Settings settings = memorySettings();
                MemoryCluster keys = memory == null ? new MemoryCluster() : memory;
                return new Onced(
                        new EventLoop(),
                        log,
                        keys.getOrCreateNamespace(settings.namespace()),
                        settings,
                        codec,
                        executor);
            }
            rejectIgnoredNamespace();
            boolean given = token != null || tokenFile != null;
            String text = given ? token : environmentVariable("ONCED_TOKEN");
            text = text == null || text.isEmpty()
                    ? null
                    : HttpTransport.stripAndValidateApiToken(text, given ? "the setting token" : "ONCED_TOKEN");
            Path file = text != null ? null : given ? tokenFile : pathOrEnvironmentVariable(null, "ONCED_TOKEN_FILE");
            Settings settings = buildSettings(text != null || file != null);
            TlsFiles tls = TlsFiles.withKeyBesideCertificate(
                    pathOrEnvironmentVariable(caFile, "ONCED_CA_FILE"),
                    pathOrEnvironmentVariable(clientCertificate, "ONCED_CLIENT_CERT"));
            return new Onced(new EventLoop(), log, new HttpTransport(text, file, tls, log), settings, codec, executor);
        }

        /** To obey the variable would move the keys of programs that are in production. */
        private void rejectIgnoredNamespace() {
            String ignored = environmentVariable("ONCED_NAMESPACE");
            if (namespace == null && ignored != null && !ignored.equals("default")) {
                throw new IllegalArgumentException(
                        "ONCED_NAMESPACE is \"" + ignored + "\", but this client does not read"
                                + " that variable: call namespace on the builder. If this program has already run, call"
                                + " namespace(\"default\"), because its keys are there. In any other namespace, the retry of an"
                                + " earlier call runs again");
            }
        }

        private Settings memorySettings() {
            return new Builder(Map.of())
                    .endpoints(MemoryNamespace.ENDPOINT)
                    .namespace(Objects.requireNonNullElse(namespace, "default"))
                    .tryTimeout(Duration.ofMinutes(1)) // a debugger may stop all threads
                    .budget(Duration.ofMinutes(1))
                    .discovery(false)
                    .batching(false)
                    .buildSettings(false);
        }

        Settings buildSettings(boolean hasToken) {
            List<String> nodes = endpoints;
            if (nodes == null || nodes.isEmpty()) {
                String fallback = nodes == null ? "http://127.0.0.1:4747" : "";
                nodes = Endpoints.parse(
                        List.of(Objects.requireNonNullElse(environmentVariable("ONCED_ENDPOINTS"), fallback)));
            }
            if (nodes.isEmpty()) {
                throw new IllegalArgumentException(
                        "the list of endpoints is empty: name a node, or set ONCED_ENDPOINTS");
            }

            for (String node : nodes) {
                if (hasToken && Endpoints.isUnencryptedRemote(node)) {
                    throw new IllegalArgumentException("the API token is not sent to " + node
                            + ", where everybody on the way could read it: use https, or no token");
                }
            }

            String expected = lineage == null || lineage.isEmpty() ? environmentVariable("ONCED_LINEAGE") : lineage;
            if (expected != null && !expected.matches("[\\w.-]{1,64}")) {
                throw new IllegalArgumentException(
                        "\"" + expected + "\" is not a lineage: use the one that onced status shows, or \"any\"");
            }

            return new Settings(
                    nodes,
                    Objects.requireNonNullElse(namespace, "default"),
                    hasToken,
                    expected,
                    budget.toMillis(),
                    tryTimeout.toMillis(),
                    settleTimeout.toMillis(),
                    discovery,
                    batching,
                    maxConnections);
        }

        private String environmentVariable(String name) {
            String text = environment.getOrDefault(name, "").strip();
            return text.isEmpty() ? null : text;
        }

        private Path pathOrEnvironmentVariable(Path given, String name) {
            return given != null || environmentVariable(name) == null ? given : Path.of(environmentVariable(name));
        }
    }
}
