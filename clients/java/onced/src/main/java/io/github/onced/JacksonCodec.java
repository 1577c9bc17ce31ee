package io.github.onced;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonProperty.Access;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.AnnotationIntrospector;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.MapperFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.cfg.JsonNodeFeature;
import com.fasterxml.jackson.databind.cfg.MapperConfig;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.introspect.Annotated;
import com.fasterxml.jackson.databind.introspect.NopAnnotationIntrospector;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.jsontype.TypeSerializer;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.module.SimpleSerializers;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import com.fasterxml.jackson.databind.ser.std.ToStringSerializerBase;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import java.io.IOException;
import java.lang.reflect.Type;
import java.util.LinkedHashSet;
import java.util.Set;
import java.util.function.Function;

/** The codec for a mapper of Jackson 2. */
final class JacksonCodec extends MapperCodec<ObjectMapper> {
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

    JacksonCodec(ObjectMapper mapper) {
        super(mapper);
    }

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
    String write(ObjectMapper with, Object value, Type type) throws IOException {
        JavaType declared = with.constructType(type);
        if (!declared.hasGenericTypes() || !declared.getRawClass().isInstance(value)) {
            return with.writeValueAsString(value);
        }
        // With the declared class alone, the fields of a subclass would be left out.
        JavaType exact = declared.isContainerType()
                ? declared
                : with.getTypeFactory().constructSpecializedType(declared, value.getClass(), true);
        return with.writer().forType(exact).writeValueAsString(value);
    }

    @Override
    Object read(ObjectMapper with, String json, Type type, boolean bigDecimals, boolean zeroForMissing)
            throws IOException {
        ObjectReader reader = with.readerFor(with.constructType(type));
        if (zeroForMissing) {
            reader = reader.without(DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES);
        }
        return (bigDecimals ? reader.with(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS) : reader).readValue(json);
    }

    @Override
    Class<?> mixInOf(Class<?> type) {
        return mapper.findMixInClassFor(type);
    }

    @Override
    ObjectMapper newExactCopy() {
        ObjectMapper copy;
        try {
            copy = mapper.copy();
        } catch (IllegalStateException subclassWithoutCopy) {
            copy = new ObjectMapper(mapper) {
                private static final long serialVersionUID = 1L;
            };
        }
        SimpleModule module = new SimpleModule("onced-exact")
                .addAbstractTypeMapping(Set.class, LinkedHashSet.class)
                .setSerializerModifier(new TimeSerializers())
                .setDeserializerModifier(new TimeDeserializers());
        copy.registerModule(module);
        DeserializationConfig reading = copy.getDeserializationConfig();
        return copy.setConfig(
                reading.withInsertedAnnotationIntrospector(new WritableProperties(reading.getAnnotationIntrospector()))
                        .with(MapperFeature.ALLOW_FINAL_FIELDS_AS_MUTATORS)
                        .without(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE));
    }

    /** Lets the mapper read the properties that it only writes. */
    private static final class WritableProperties extends NopAnnotationIntrospector {
        private static final long serialVersionUID = 1L;

        private final AnnotationIntrospector own;

        WritableProperties(AnnotationIntrospector own) {
            this.own = own;
        }

        @Override
        public Access findPropertyAccess(Annotated member) {
            boolean readOnly = own.findPropertyAccess(member) == Access.READ_ONLY;
            return readOnly && maySetReadOnlyProperty(member.getAnnotated()) ? Access.READ_WRITE : null;
        }

        @Override
        public JsonIgnoreProperties.Value findPropertyIgnoralByName(MapperConfig<?> config, Annotated annotated) {
            return allowSettersOfWrittenProperties(own.findPropertyIgnoralByName(config, annotated));
        }
    }

    private static final class TimeSerializers extends BeanSerializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public JsonSerializer<?> modifySerializer(
                SerializationConfig config, BeanDescription bean, JsonSerializer<?> own) {
            if (!ExactTimes.TYPES.contains(bean.getBeanClass())) {
                return own;
            }
            return new ToStringSerializerBase(bean.getBeanClass()) {
                private static final long serialVersionUID = 1L;

                @Override
                public String valueToString(Object time) {
                    return ExactTimes.format(time);
                }
            };
        }
    }

    private static final class TimeDeserializers extends BeanDeserializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public JsonDeserializer<?> modifyDeserializer(
                DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> own) {
            Class<?> type = bean.getBeanClass();
            return ExactTimes.TYPES.contains(type) ? new TimeDeserializer(type, own) : own;
        }
    }

    private static final class TimeDeserializer extends DelegatingDeserializer {
        private static final long serialVersionUID = 1L;

        private final Class<?> type;

        TimeDeserializer(Class<?> type, JsonDeserializer<?> own) {
            super(own);
            this.type = type;
        }

        @Override
        protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> own) {
            return new TimeDeserializer(type, own);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
            Object time = parser.hasToken(JsonToken.VALUE_STRING) ? ExactTimes.parse(parser.getText(), type) : null;
            return time == null ? super.deserialize(parser, context) : time;
        }
    }
}
