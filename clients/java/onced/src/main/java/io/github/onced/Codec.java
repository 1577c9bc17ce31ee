package io.github.onced;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.lang.reflect.Type;
import java.util.Objects;
import java.util.function.BiFunction;
import java.util.function.Function;

/** Writes results as JSON, and reads them back. It must be safe for concurrent use. */
public interface Codec {
    /** Returns the value as JSON. */
    String encode(Object value) throws Exception;

    /** The same for a result whose declared type is known. Its type arguments say which items need a type id. */
    default String encode(Object value, Type type) throws Exception {
        return encode(value);
    }

    /** Returns the value of the type that the JSON stands for. */
    Object decode(String json, Type type) throws Exception;

    /** Returns a codec that uses your own mapper of Jackson 2. For Jackson 3, see {@link Jackson3}. */
    static Codec jackson(ObjectMapper mapper) {
        return new JacksonCodec(Objects.requireNonNull(mapper, "the mapper is null"));
    }

    /** Returns a codec of two functions, such as {@code gson::toJson} and {@code gson::fromJson}. */
    static Codec of(Function<Object, String> encode, BiFunction<String, Type, Object> decode) {
        return new Codec() {
            @Override
            public String encode(Object value) {
                return encode.apply(value);
            }

            @Override
            public Object decode(String json, Type type) {
                return decode.apply(json, type);
            }
        };
    }
}
