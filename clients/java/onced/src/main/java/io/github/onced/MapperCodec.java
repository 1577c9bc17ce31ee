package io.github.onced;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Method;
import java.lang.reflect.Type;
import java.util.Collection;
import java.util.Map;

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

    abstract Object read(M with, String json, Type type, boolean bigDecimals) throws Exception;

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
            return read(exactCopy(), json, type, this == JacksonCodec.STANDARD || Json.hasNumberThatDoubleRounds(json));
        } catch (Exception unreadable) { // a property that the mapper skips may have no way to be read
            return read(mapper, json, type, false);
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
