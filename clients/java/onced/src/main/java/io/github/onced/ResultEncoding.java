package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.stream.IntStream;

/** Turns results into what is recorded, and back. It calls the application's codec, so it is never used on the loop. */
final class ResultEncoding {
    private final Codec codec;
    private final Log log;

    ResultEncoding(Codec codec, Log log) {
        this.codec = codec;
        this.log = log;
    }

    /** Awaits a value that is a future, refuses one that is lazy, and encodes it. It warns if a replay will differ. */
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

    /** Encodes a value, and warns if a replay as this type will differ. */
    EncodedResult encodeAndCheckRoundTrip(Object value, Type type) {
        EncodedResult encoded = encodeOrOmit(value, type);
        if (encoded.json() != null && value != null) {
            String what = "a result of type " + type.getTypeName();
            try {
                if (!haveSameContent(value, decode(null, encoded.json(), type))) {
                    log.warnOnce(
                            what + " will be different when it is replayed: declare its exact type, such as a record,"
                                    + " or give the client a codec that keeps it");
                }
            } catch (NotReplayable e) {
                log.warnOnce(
                        what + " cannot be read back, so a retry gets NotReplayable", String.valueOf(e.getCause()));
            } catch (RuntimeException | StackOverflowError e) {
                log.warnOnce(what + " cannot be compared with its replay, which may be different", e.toString());
            }
        }
        return encoded;
    }

    /** Encodes a value whose reader is not known. One that has no JSON is recorded as omitted: the work was done. */
    EncodedResult encode(Object value) {
        return encodeOrOmit(value, Object.class);
    }

    private EncodedResult encodeOrOmit(Object value, Type type) {
        try {
            String json = value == null || KotlinTypes.isUnit(value.getClass()) ? "null" : toJsonString(value, type);
            if (codec != JacksonCodec.STANDARD || json.contains(TypeTags.TAG_FIELD)) {
                json = TypeTags.escapeObjectsWithTagField(Json.read(json))
                        .toString(); // which also shows that it is one JSON value
            }
            if (Json.hasUnpairedSurrogate(json)) {
                throw new IllegalArgumentException("it has half of a surrogate pair, which is no text");
            }
            return new EncodedResult(json, value, false);
        } catch (Exception | StackOverflowError e) {
            String name = value.getClass().getName();
            log.warnOnce("a " + name + " cannot be written as JSON, so a retry does not get it", e.toString());
            return new EncodedResult(null, value, false);
        }
    }

    private String toJsonString(Object value, Type type) throws Exception {
        if (type instanceof ParameterizedType) {
            try {
                return codec.encode(value, type);
            } catch (Exception notOfThatType) { // an unchecked cast can put anything into a list
                return codec.encode(value);
            }
        }
        return codec.encode(value);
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
        } catch (Exception e) {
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

    /** Compares by content, also where a class has no equals of its own. */
    private static boolean haveSameContent(Object a, Object b) {
        if (Objects.deepEquals(a, b) || a == null || b == null) {
            return Objects.deepEquals(a, b);
        }

        if (a instanceof Optional<?> x && b instanceof Optional<?> y) {
            return haveSameContent(x.orElse(null), y.orElse(null));
        }
        if (a instanceof Map<?, ?> x && b instanceof Map<?, ?> y) {
            return x.keySet().equals(y.keySet())
                    && x.keySet().stream().allMatch(k -> haveSameContent(x.get(k), y.get(k)));
        }
        if (a instanceof Collection<?> x && b instanceof Collection<?> y) {
            return a instanceof List == b instanceof List && haveSameContent(x.toArray(), y.toArray());
        }
        if (a.getClass().isArray() && b.getClass().isArray()) {
            return Array.getLength(a) == Array.getLength(b)
                    && IntStream.range(0, Array.getLength(a))
                            .allMatch(i -> haveSameContent(Array.get(a, i), Array.get(b, i)));
        }

        if (a.getClass() != b.getClass() || a instanceof Enum || a.getClass().getClassLoader() == null) {
            return false;
        }
        for (Class<?> type = a.getClass(); type != null; type = type.getSuperclass()) {
            for (Field field : type.getDeclaredFields()) {
                boolean counts = (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0;
                try {
                    if (counts && !(field.trySetAccessible() && haveSameContent(field.get(a), field.get(b)))) {
                        return false;
                    }
                } catch (IllegalAccessException e) {
                    return false;
                }
            }
        }
        return true;
    }
}
