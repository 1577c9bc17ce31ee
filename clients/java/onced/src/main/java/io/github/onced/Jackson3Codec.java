package io.github.onced;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonProperty.Access;
import java.lang.reflect.Type;
import java.util.LinkedHashSet;
import java.util.Set;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.databind.AnnotationIntrospector;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.MapperFeature;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.ObjectReader;
import tools.jackson.databind.SerializationConfig;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.cfg.MapperBuilder;
import tools.jackson.databind.cfg.MapperConfig;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.deser.std.DelegatingDeserializer;
import tools.jackson.databind.introspect.Annotated;
import tools.jackson.databind.introspect.NopAnnotationIntrospector;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.ser.ValueSerializerModifier;
import tools.jackson.databind.ser.std.ToStringSerializerBase;

/** The codec for a mapper of Jackson 3. It does what {@link JacksonCodec} does for Jackson 2. */
final class Jackson3Codec extends MapperCodec<ObjectMapper> {
    Jackson3Codec(ObjectMapper mapper) {
        super(mapper);
    }

    @Override
    String write(ObjectMapper with, Object value, Type type) {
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
    Object read(ObjectMapper with, String json, Type type, boolean bigDecimals, boolean zeroForMissing) {
        ObjectReader reader = with.readerFor(with.constructType(type));
        if (zeroForMissing) {
            reader = reader.without(DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES);
        }
        return (bigDecimals ? reader.with(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS) : reader).readValue(json);
    }

    @Override
    Class<?> mixInOf(Class<?> type) {
        return mapper.serializationConfig().findMixInClassFor(type);
    }

    @Override
    ObjectMapper newExactCopy() {
        SimpleModule module = new SimpleModule("onced-exact")
                .addAbstractTypeMapping(Set.class, LinkedHashSet.class)
                .setSerializerModifier(new TimeSerializers())
                .setDeserializerModifier(new TimeDeserializers());
        MapperBuilder<?, ?> copy = mapper.rebuild();
        AnnotationIntrospector own = copy.annotationIntrospector();
        return copy.addModule(module)
                .annotationIntrospector(AnnotationIntrospector.pair(new WritableProperties(own), own))
                .enable(MapperFeature.ALLOW_FINAL_FIELDS_AS_MUTATORS)
                .disable(DateTimeFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
                .build();
    }

    /** Lets the mapper read the properties that it only writes. */
    private static final class WritableProperties extends NopAnnotationIntrospector {
        private static final long serialVersionUID = 1L;

        private final AnnotationIntrospector own;

        WritableProperties(AnnotationIntrospector own) {
            this.own = own;
        }

        @Override
        public Access findPropertyAccess(MapperConfig<?> config, Annotated member) {
            boolean readOnly = own.findPropertyAccess(config, member) == Access.READ_ONLY;
            return readOnly && maySetReadOnlyProperty(member.getAnnotated()) ? Access.READ_WRITE : null;
        }

        @Override
        public JsonIgnoreProperties.Value findPropertyIgnoralByName(MapperConfig<?> config, Annotated annotated) {
            return allowSettersOfWrittenProperties(own.findPropertyIgnoralByName(config, annotated));
        }
    }

    private static final class TimeSerializers extends ValueSerializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public ValueSerializer<?> modifySerializer(
                SerializationConfig config, BeanDescription.Supplier bean, ValueSerializer<?> own) {
            if (!ExactTimes.TYPES.contains(bean.getBeanClass())) {
                return own;
            }
            return new ToStringSerializerBase(bean.getBeanClass()) {
                @Override
                public String valueToString(Object time) {
                    return ExactTimes.format(time);
                }
            };
        }
    }

    private static final class TimeDeserializers extends ValueDeserializerModifier {
        private static final long serialVersionUID = 1L;

        @Override
        public ValueDeserializer<?> modifyDeserializer(
                DeserializationConfig config, BeanDescription.Supplier bean, ValueDeserializer<?> own) {
            Class<?> type = bean.getBeanClass();
            return ExactTimes.TYPES.contains(type) ? new TimeDeserializer(type, own) : own;
        }
    }

    private static final class TimeDeserializer extends DelegatingDeserializer {
        private final Class<?> type;

        TimeDeserializer(Class<?> type, ValueDeserializer<?> own) {
            super(own);
            this.type = type;
        }

        @Override
        protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> own) {
            return new TimeDeserializer(type, own);
        }

        @Override
        public Object deserialize(JsonParser parser, DeserializationContext context) {
            Object time = parser.hasToken(JsonToken.VALUE_STRING) ? ExactTimes.parse(parser.getString(), type) : null;
            return time == null ? super.deserialize(parser, context) : time;
        }
    }
}
