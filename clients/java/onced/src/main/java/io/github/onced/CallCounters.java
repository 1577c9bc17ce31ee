package io.github.onced;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.LongAdder;

/** Counts the guarded calls of a client by what their callers got. */
final class CallCounters {
    private static final Map<Class<?>, String> NAME_BY_ERROR = Map.of(
            Failed.class, "failed",
            NotStarted.class, "not_started",
            Unrecorded.class, "unrecorded",
            NotReplayable.class, "not_replayable",
            Conflict.class, "conflict",
            InFlight.class, "in_flight",
            Expired.class, "expired",
            Unavailable.class, "unavailable",
            Refused.class, "refused");

    private final Map<String, LongAdder> counts = new LinkedHashMap<>();

    CallCounters() {
        List.of("executed", "replayed", "uncertain").forEach(name -> counts.put(name, new LongAdder()));
        NAME_BY_ERROR.values().stream().sorted().forEach(name -> counts.put(name, new LongAdder()));
    }

    void countCallByOutcome(boolean ran, Throwable error) {
        String success = ran ? "executed" : "replayed";
        String name = error == null ? success : NAME_BY_ERROR.getOrDefault(error.getClass(), "uncertain");
        counts.get(name).increment();
    }

    Map<String, Long> snapshot() {
        Map<String, Long> now = new LinkedHashMap<>();
        counts.forEach((name, count) -> now.put(name, count.sum()));
        return now;
    }
}
