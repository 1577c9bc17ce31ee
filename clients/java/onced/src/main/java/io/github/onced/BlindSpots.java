package io.github.onced;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.introspect.AnnotatedClass;
import com.fasterxml.jackson.databind.introspect.AnnotatedMember;
import com.fasterxml.jackson.databind.ser.BeanPropertyWriter;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.TreeSet;

/** Warns of what a request has and its digest lacks. Jackson calls it once for each class, and it changes nothing. */
final class BlindSpots extends BeanSerializerModifier {
    private static final long serialVersionUID = 1L;
    private static final Log LOG = new Log();

    @Override
    public List<BeanPropertyWriter> changeProperties(
            SerializationConfig config, BeanDescription bean, List<BeanPropertyWriter> written) {
        String name = bean.getBeanClass().getName();
        Set<String> unwritten = writeOnly(bean.getClassInfo());
        for (BeanPropertyWriter property : written) {
            unwritten.remove(property.getName().toLowerCase(Locale.ROOT));
            if (hidesItsClass(property)) {
                LOG.warn("the digest of a request does not show the class of " + name + "." + property.getName()
                        + ", so one with the same fields passes for a duplicate: add @JsonTypeInfo to its type");
            }
        }
        if (!unwritten.isEmpty()) {
            LOG.warn("the digest of a request lacks the write-only fields " + unwritten + " of " + name
                    + ", so a request that differs only there passes for a duplicate: if they count, name them in the"
                    + " request, as in List.of(transfer, transfer.iban())");
        }
        return written;
    }

    private static Set<String> writeOnly(AnnotatedClass type) {
        List<AnnotatedMember> members = new ArrayList<>();
        type.fields().forEach(members::add);
        type.memberMethods().forEach(members::add);
        type.getConstructors().forEach(constructor -> {
            for (int i = 0; i < constructor.getParameterCount(); i++) {
                members.add(constructor.getParameter(i));
            }
        });
        Set<String> names = new TreeSet<>();
        for (AnnotatedMember member : members) {
            JsonProperty property = member.getAnnotation(JsonProperty.class);
            if (property != null && property.access() == JsonProperty.Access.WRITE_ONLY) {
                String own = member.getName().replaceFirst("^(get|set|is)(?=\\p{Lu})", "");
                names.add((property.value().isEmpty() ? own : property.value()).toLowerCase(Locale.ROOT));
            }
        }
        JsonIgnoreProperties ignored = type.getAnnotation(JsonIgnoreProperties.class);
        if (ignored != null && ignored.allowSetters()) {
            for (String name : ignored.value()) {
                names.add(name.toLowerCase(Locale.ROOT));
            }
        }
        names.remove(""); // a parameter without a name hides nothing
        return names;
    }

    private static boolean hidesItsClass(BeanPropertyWriter property) {
        JavaType type = property.getType();
        for (int depth = 0; depth < 8 && type.getContentType() != null; depth++) {
            type = type.getContentType();
        }
        Class<?> declared = type.getRawClass();
        if (!declared.isSealed() || Shape.of(declared).typed() || property.getAnnotation(JsonTypeInfo.class) != null) {
            return false;
        }
        List<Class<?>> leaves = Shape.leavesOf(declared).stream()
                .filter(leaf -> Shape.of(leaf).isObject())
                .toList();
        return leaves.stream().anyMatch(a -> leaves.stream().anyMatch(b -> a != b && Shape.lookAlike(a, b)));
    }
}
