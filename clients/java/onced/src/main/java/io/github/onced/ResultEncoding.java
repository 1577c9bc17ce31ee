package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;

/** Turns results into what is recorded, and back. It calls the application's codec, so it is never used on the loop. */
final class ResultEncoding {
    private enum Replay {
        SAME,
        CONVERTED,
        UNREADABLE,
        ALTERED
    }

    /** What is recorded of a result, and what a replay makes of it. The detail is for a warning. */
    private record RoundTrip(EncodedResult encoded, Replay replay, String detail) {
        boolean keepsContent() {
            return replay == Replay.SAME || replay == Replay.CONVERTED;
        }
    }

    private final Codec codec;
    private final ResultFields fields;
    private final Log log;

    ResultEncoding(Codec codec, Log log) {
        this.codec = codec;
        this.log = log;
        fields = new ResultFields(codec);
    }

    /** Awaits a value that is a future, refuses one that is lazy, and encodes it. */
    EncodedResult awaitAndEncode(Object value, Type type) throws Exception {
        if (value instanceof EncodedResult done) {
            return done;
        }
        Object finished = value;
        while (finished != null && Lazy.isFuture(finished.getClass())) {
            try {
                finished = (finished instanceof CompletionStage<?> stage
                                ? toCompletableFuture(stage)
                                : (Future<?>) finished)
                        .get();
            } catch (ExecutionException e) {
                if (EventLoop.unwrapFutureError(e) instanceof Error error) {
                    throw error;
                }
                throw EventLoop.unwrapFutureError(e) instanceof Exception cause ? cause : e;
            }
        }
        if (finished != null && Lazy.isLazy(finished.getClass())) {
            throw new Lazy.Refusal(finished.getClass());
        }
        if (finished != null) {
            KotlinTypes.rejectKotlinResult(finished.getClass());
        }
        if (finished != value && !Lazy.isFuture(Lazy.rawClassOf(type))) {
            log.warnOnce("a future is replayed as its value, because the result's type is " + type.getTypeName());
        }
        return new EncodedResult(
                encodeAndCheckRoundTrip(finished, Lazy.unwrapFutureType(type)).json(), value, false);
    }

    /** Not every stage supports toCompletableFuture. */
    static CompletableFuture<Object> toCompletableFuture(CompletionStage<?> stage) {
        CompletableFuture<Object> future = new CompletableFuture<>();
        stage.whenComplete((value, error) -> {
            if (error == null) {
                future.complete(value);
            } else {
                future.completeExceptionally(error);
            }
        });
        return future;
    }

    /** Encodes a value. If a replay as this type would be different, it is recorded as omitted. */
    EncodedResult encodeAndCheckRoundTrip(Object value, Type type) {
        RoundTrip trip = findBestRoundTrip(value, type);
        String what = "a result of type " + type.getTypeName();
        switch (trip.replay()) {
            case SAME -> {}
            case CONVERTED ->
                log.warnOnce(what + " will be different when it is replayed, with the same content in other types:"
                        + " declare its exact type, such as a record");
            case UNREADABLE ->
                log.warnOnce(what + " cannot be read back, so a retry gets NotReplayable", trip.detail());
            case ALTERED -> warnOfAlteredResult(what, trip);
        }
        return trip.encoded();
    }

    /** Encodes a result whose reader is not known. It is checked as its own class, or else as plain data. */
    EncodedResult encodeAndCheckRoundTrip(Object value) {
        RoundTrip trip = findBestRoundTrip(value, value == null ? Object.class : value.getClass());
        if (trip.replay() == Replay.UNREADABLE) {
            trip = findBestRoundTrip(value, Object.class);
        }
        if (trip.replay() == Replay.ALTERED) {
            warnOfAlteredResult("a " + value.getClass().getName(), trip);
        }
        return trip.encoded();
    }

    private void warnOfAlteredResult(String what, RoundTrip trip) {
        log.warnOnce(
                what + " would be different when it is replayed, so it is not stored, and a retry gets NotReplayable:"
                        + " return a record of what callers need and declare its exact type, or mark a field that"
                        + " they do not need as transient or @JsonIgnore",
                trip.detail());
    }

    /** The codec's own format comes first, because other programs may read the record. */
    private RoundTrip findBestRoundTrip(Object value, Type type) {
        EncodedResult encoded = encodeOrOmit(value, type);
        if (encoded.json() == null || value == null || !hasValue(type)) {
            return new RoundTrip(encoded, Replay.SAME, "");
        }
        RoundTrip usual = readBackAndCompare(codec, encoded, type);
        if (usual.keepsContent() || !(codec instanceof MapperCodec<?> mapper)) {
            return usual;
        }
        try {
            Codec exact = mapper.withExactTimes();
            String json = toRecordedJson(exact, value, type);
            RoundTrip second = json.equals(encoded.json())
                    ? usual
                    : readBackAndCompare(exact, new EncodedResult(json, value, false), type);
            return second.keepsContent() || second.replay() == usual.replay() ? second : usual;
        } catch (Exception | StackOverflowError unwritable) {
            return usual;
        }
    }

    private RoundTrip readBackAndCompare(Codec writer, EncodedResult encoded, Type type) {
        Object replay;
        try {
            replay = decode(null, encoded.json(), type);
        } catch (NotReplayable e) { // it is stored all the same, for a reader that asks for another type
            return new RoundTrip(encoded, Replay.UNREADABLE, String.valueOf(e.getCause()));
        }
        ReplayComparison comparison = new ReplayComparison(writer, fields);
        if (comparison.keepsContent(encoded.value(), replay)) {
            return new RoundTrip(encoded, comparison.hasConversion() ? Replay.CONVERTED : Replay.SAME, "");
        }
        return new RoundTrip(new EncodedResult(null, encoded.value(), false), Replay.ALTERED, comparison.placeOfLoss());
    }

    /** Encodes the response of a failure. One that has no JSON is recorded as omitted. */
    EncodedResult encode(Object value) {
        return encodeOrOmit(value, Object.class);
    }

    private EncodedResult encodeOrOmit(Object value, Type type) {
        try {
            // The standard mapper refuses those by itself.
            if (codec != JacksonCodec.STANDARD && SingleUseFinder.findsIn(value, fields)) {
                throw new IllegalArgumentException("it has an iterator or a stream, which can be read only once");
            }
            return new EncodedResult(toRecordedJson(codec, value, type), value, false);
        } catch (Exception | StackOverflowError e) {
            String name = value.getClass().getName();
            log.warnOnce("a " + name + " cannot be written as JSON, so a retry does not get it", e.toString());
            return new EncodedResult(null, value, false);
        }
    }

    private static String toRecordedJson(Codec writer, Object value, Type type) throws Exception {
        String json =
                value == null || KotlinTypes.isUnit(value.getClass()) ? "null" : toJsonString(writer, value, type);
        if (writer != JacksonCodec.STANDARD || json.contains(TypeTags.TAG_FIELD)) {
            json = TypeTags.escapeObjectsWithTagField(Json.read(json))
                    .toString(); // which also shows that it is one JSON value
        }
        if (Json.hasUnpairedSurrogate(json)) {
            throw new IllegalArgumentException("it has half of a surrogate pair, which is no text");
        }
        return json;
    }

    private static String toJsonString(Codec writer, Object value, Type type) throws Exception {
        if (type instanceof ParameterizedType) {
            try {
                return writer.encode(value, type);
            } catch (Exception notOfThatType) { // an unchecked cast can put anything into a list
                return writer.encode(value);
            }
        }
        return writer.encode(value);
    }

    Object decode(String key, String json, Type type) {
        if (Lazy.isFuture(Lazy.rawClassOf(type))) {
            return CompletableFuture.completedFuture(decode(key, json, Lazy.unwrapFutureType(type)));
        }
        if (type == void.class || type == Void.class) {
            return null;
        }
        if (KotlinTypes.isUnit(Lazy.rawClassOf(type))) {
            return KotlinTypes.unitInstance(Lazy.rawClassOf(type));
        }
        if (json == null) {
            throw new NotReplayable(key, "its result was not kept", null);
        }
        try {
            return codec.decode(
                    json.contains(TypeTags.TAG_FIELD)
                            ? TypeTags.replaceTagsWithPlainJson(Json.read(json)).toString()
                            : json,
                    type);
        } catch (Exception | StackOverflowError e) {
            throw new NotReplayable(key, "its result cannot be read as " + type.getTypeName(), e);
        }
    }

    /** Returns the value of a settled record, or throws its failure. */
    Object decodeReplayedOutcome(JsonNode record, Type type) {
        String key = record.path("key").asText();
        boolean kept = record.has("response") && !record.path("responseOmitted").asBoolean();
        String json = kept ? record.get("response").toString() : null;
        if (record.path("status").asText().equals("failed")) {
            EncodedResult response = new EncodedResult(json, null, true);
            throw new Failed(key, record.path("errorCode").asText(), response, null, false, true, this);
        }
        if (json != null && !record.path("redacted").isEmpty() && hasValue(Lazy.unwrapFutureType(type))) {
            List<String> pointers = new ArrayList<>();
            record.get("redacted").forEach(pointer -> pointers.add(pointer.asText()));
            throw NotReplayable.afterRedaction(key, decodeRedacted(key, json, Lazy.unwrapFutureType(type)), pointers);
        }
        return decode(key, json, type);
    }

    private static boolean hasValue(Type type) {
        return type != void.class && type != Void.class && !KotlinTypes.isUnit(Lazy.rawClassOf(type));
    }

    private Object decodeRedacted(String key, String json, Type type) {
        try {
            return decode(key, json, type);
        } catch (NotReplayable noPlaceForText) {
            return new ResultEncoding(JacksonCodec.STANDARD, log).decode(key, json, Object.class);
        }
    }
}
