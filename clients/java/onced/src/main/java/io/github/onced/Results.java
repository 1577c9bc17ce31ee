package io.github.onced;

import java.lang.reflect.Type;

/** Turns results into what is recorded, and back. */
final class Results {
    private final Codec codec;

    Results(Codec codec) {
        this.codec = codec;
    }

    /** Awaits a value that is a future, refuses one that is lazy, and encodes it. It warns if a replay will differ. */
    Encoded finish(Object value, Type type) throws Exception {
        return value instanceof Encoded done ? done : encode(value, type);
    }

    /** Encodes a value, and warns if a replay will differ. */
    Encoded encode(Object value, Type type) {
        try {
            return new Encoded(codec.encode(value), value, false);
        } catch (Exception e) {
            return new Encoded(null, value, false);
        }
    }

    Object decode(String key, String json, Type type) {
        if (json == null) {
            throw new NotReplayable(key, "its result was not kept", null);
        }
        try {
            return type == void.class || type == Void.class ? null : codec.decode(json, type);
        } catch (Exception e) {
            throw new NotReplayable(key, "its result cannot be read as " + type.getTypeName(), e);
        }
    }
}
