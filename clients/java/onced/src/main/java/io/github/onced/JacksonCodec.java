package io.github.onced;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.cfg.JsonNodeFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.jsontype.TypeSerializer;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.module.SimpleSerializers;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import java.io.IOException;
import java.lang.reflect.Type;
import java.util.function.Function;

/** The codec for a mapper of Jackson 2. */
record JacksonCodec(ObjectMapper mapper) implements Codec {
    /** Keeps digits, scales, offsets and zones. It ignores unknown fields, which a newer program may have written. */
    static final ObjectMapper EXACT = baseMapperBuilder()
            .enable(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS)
            .enable(DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES)
            .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT)
            .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
            .disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
            .disable(JsonNodeFeature.STRIP_TRAILING_BIGDECIMAL_ZEROES)
            .build();

    static final Codec STANDARD = new JacksonCodec(EXACT);

    /** Returns what the mappers of requests and of results have in common. */
    static JsonMapper.Builder baseMapperBuilder() {
        JsonValueWriter refuse = (value, out) -> {
            throw new Lazy.Refusal(value.getClass());
        };
        return JsonMapper.builder()
                .addModules(new JavaTimeModule(), new Jdk8Module())
                // Jackson would use up an iterator or a stream, and leave it empty for the application.
                .addModule(serializerModule("lazy", type -> Lazy.isLazy(type) || Lazy.isFuture(type) ? refuse : null))
                .enable(SerializationFeature.WRITE_DATES_WITH_ZONE_ID)
                .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
                .disable(SerializationFeature.WRITE_DURATIONS_AS_TIMESTAMPS);
    }

    interface JsonValueWriter {
        void write(Object value, JsonGenerator out) throws IOException;
    }

    /** Returns a module that writes the classes for which the function has a writer. */
    static SimpleModule serializerModule(String name, Function<Class<?>, JsonValueWriter> writerOf) {
        SimpleModule module = new SimpleModule("onced-" + name);
        module.setSerializers(new SimpleSerializers() {
            private static final long serialVersionUID = 1L;

            @Override
            public JsonSerializer<?> findSerializer(SerializationConfig config, JavaType type, BeanDescription bean) {
                JsonValueWriter writer = writerOf.apply(type.getRawClass());
                return writer == null ? null : new WriterSerializer(writer);
            }
        });
        return module;
    }

    private static final class WriterSerializer extends JsonSerializer<Object> {
        private final JsonValueWriter writer;

        WriterSerializer(JsonValueWriter writer) {
            this.writer = writer;
        }

        @Override
        public void serialize(Object value, JsonGenerator out, SerializerProvider all) throws IOException {
            writer.write(value, out);
        }

        @Override
        public void serializeWithType(Object value, JsonGenerator out, SerializerProvider all, TypeSerializer type)
                throws IOException {
            writer.write(value, out);
        }
    }

    @Override
    public String encode(Object value) throws IOException {
        return mapper.writeValueAsString(value);
    }

    @Override
    public String encode(Object value, Type type) throws IOException {
        JavaType declared = mapper.constructType(type);
        if (!declared.hasGenericTypes() || !declared.getRawClass().isInstance(value)) {
            return encode(value);
        }
        // With the declared class alone, the fields of a subclass would be left out.
        JavaType exact = declared.isContainerType()
                ? declared
                : mapper.getTypeFactory().constructSpecializedType(declared, value.getClass(), true);
        return mapper.writer().forType(exact).writeValueAsString(value);
    }

    @Override
    public Object decode(String json, Type type) throws IOException {
        return mapper.readValue(json, mapper.constructType(type));
    }
}
