package io.github.onced;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.databind.JsonNode;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Method;
import java.lang.reflect.Type;
import java.util.Collection;
import java.util.Map;
import java.util.stream.IntStream;

/**
 * The codec for a mapper of Jackson 2 or 3. The mapper writes results as it writes everything else. But its settings for
 * reading are meant for input, and drop or convert some of what it has written. So results are read with a copy that:
 *
 * <ul>
 *   <li>sets final fields and read-only properties;
 *   <li>keeps offsets, the order of a set, and the digits that a double cannot hold;
 *   <li>also reads the times of {@link ExactTimes}.
 * </ul>
 */
abstract class MapperCodec<M> implements Codec {
    final M mapper;
    private volatile M exact;

    MapperCodec(M mapper) {
        this.mapper = mapper;
    }

    abstract M newExactCopy();

    abstract String write(M with, Object value, Type type) throws Exception;

    abstract Object read(M with, String json, Type type, boolean bigDecimals, boolean zeroForMissing) throws Exception;

    /** Returns the class from which the mapper takes further annotations of a class, or null. */
    abstract Class<?> mixInOf(Class<?> type);

    /** The copy is made late, because an application may still configure its mapper while it starts. */
    private M exactCopy() {
        if (exact == null) {
            exact = newExactCopy();
        }
        return exact;
    }

    @Override
    public final String encode(Object value) throws Exception {
        return write(mapper, value, Object.class);
    }

    @Override
    public final String encode(Object value, Type type) throws Exception {
        return write(mapper, value, type);
    }

    /** Returns a codec that reads as this one does, and writes the times of {@link ExactTimes} in full. */
    final Codec withExactTimes() {
        return new Codec() {
            @Override
            public String encode(Object value) throws Exception {
                return write(exactCopy(), value, Object.class);
            }

            @Override
            public String encode(Object value, Type type) throws Exception {
                return write(exactCopy(), value, type);
            }

            @Override
            public Object decode(String json, Type type) throws Exception {
                return MapperCodec.this.decode(json, type);
            }
        };
    }

    @Override
    public final Object decode(String json, Type type) throws Exception {
        try {
            return decode(json, type, false);
        } catch (Exception unreadable) {
            // A constructor may take a primitive that is never written. Only such a one may be missing.
            Object value = decode(json, type, true);
            if (hasEveryValueOf(Json.read(json), Json.read(encode(value, type)))) {
                return value;
            }
            throw unreadable;
        }
    }

    private static boolean hasEveryValueOf(JsonNode stored, JsonNode written) {
        if (stored.isObject() && written.isObject()) {
            return written.properties().stream()
                    .allMatch(member -> hasEveryValueOf(stored.path(member.getKey()), member.getValue()));
        }
        if (stored.isArray() && written.isArray()) {
            return IntStream.range(0, written.size()).allMatch(i -> hasEveryValueOf(stored.path(i), written.get(i)));
        }
        return written.isNull() || !stored.isNull() && !stored.isMissingNode();
    }

    private Object decode(String json, Type type, boolean zeroForMissing) throws Exception {
        try {
            boolean bigDecimals = this == JacksonCodec.STANDARD || Json.hasNumberThatDoubleRounds(json);
            return read(exactCopy(), json, type, bigDecimals, zeroForMissing);
        } catch (Exception unreadable) { // a property that the mapper skips may have no way to be read
            return read(mapper, json, type, false, zeroForMissing);
        }
    }

    /** Jackson 2 would add to what a getter returns, which may be the list of another property. */
    static boolean maySetReadOnlyProperty(AnnotatedElement member) {
        return !(member instanceof Method getter
                && (Collection.class.isAssignableFrom(getter.getReturnType())
                        || Map.class.isAssignableFrom(getter.getReturnType())));
    }

    /** Returns what makes the properties readable that are ignored only in input, or null if there are none. */
    static JsonIgnoreProperties.Value allowSettersOfWrittenProperties(JsonIgnoreProperties.Value ignored) {
        return ignored != null && ignored.getAllowGetters()
                ? ignored.withAllowSetters().withoutMerge()
                : null;
    }
}
