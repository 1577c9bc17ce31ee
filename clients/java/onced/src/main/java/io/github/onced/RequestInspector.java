package io.github.onced;

import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.type.TypeFactory;
import io.github.onced.JsonLayout.Property;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.Type;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;

/**
 * Walks through one request beside its JSON, and finds what the JSON does not show.
 *
 * <p>The class of an object, where another class could be in its place, goes into the digest's supplement. So does a
 * number that is rounded, and a field that its getter converts to another type. The supplement is a stored format. Most
 * requests have none. A field that is left out, or a text that is masked, makes the client refuse the request.
 */
final class RequestInspector {
    private static final TypeFactory TYPES = Digest.MAPPER.getTypeFactory();
    private static final int MAX_DEPTH = 64;
    private static final int MAX_OBJECTS = 10_000; // under one serializer, which may leave out a whole graph

    /**
     * Where a value is.
     *
     * @param declared null if nothing declares a type, as for an object that is passed to once
     * @param field the nearest field around the value, or null outside of any object
     * @param typeInfo the annotation of that field's property, or null
     * @param excused whether the application has named a field around the value
     */
    private record Place(JavaType declared, Field field, JsonTypeInfo typeInfo, boolean excused) {
        Place ofItems() {
            if (declared == null) {
                return this;
            }
            JavaType items = declared.hasContentType() ? declared.getContentType() : declared.containedTypeOrUnknown(0);
            return new Place(items, field, typeInfo, excused);
        }
    }

    private final CallIdentity identity;
    private final ObjectMapper mapper;
    private final Set<String> unseen = new TreeSet<>();
    private final List<Object> owners = new ArrayList<>(); // the objects around the current value
    private Object request;
    private boolean inMixedSetOrMap; // the operation names its classes, but not which item has which

    /** The mapper is the one that has written the JSON. */
    RequestInspector(CallIdentity identity, ObjectMapper mapper) {
        this.identity = identity;
        this.mapper = mapper;
    }

    /** Returns null if the JSON shows all that can be compared. */
    JsonNode findSupplement(Object request, Digest.RequestJson json) {
        this.request = request;
        boolean byCodec = json.byCodec();
        if (identity.declaredItemTypes == null || !(request instanceof List<?> items)) {
            Place root = placeAtRoot(identity.declaredType);
            return byCodec ? new OwnForm(json.tree()).inspect(request, root) : visit(request, root, json.tree());
        }

        ObjectNode found = null;
        for (int i = 0; i < items.size(); i++) {
            Place place = placeAtRoot(identity.declaredItemTypes.get(i));
            found = with(
                    found,
                    i,
                    byCodec
                            ? new OwnForm(json.tree()).inspect(items.get(i), place)
                            : visit(items.get(i), place, json.tree().path(i)));
        }
        return found;
    }

    void rejectUnseenFields() {
        if (!unseen.isEmpty()) {
            throw new IllegalArgumentException(
                    "the request's digest would leave out or mask " + String.join(", ", unseen)
                            + ", so a request that differs only there would get this one's result. If the field does not count,"
                            + " name it in unseenFields, or give it @SuppressDigestWarning. If it counts, also add its value to the"
                            + " request, as in List.of(transfer, transfer.iban()), and pass today's form as formerRequest");
        }
    }

    private static Place placeAtRoot(Type declared) {
        return new Place(declared == null ? null : TYPES.constructType(declared), null, null, false);
    }

    private static ObjectNode with(ObjectNode found, Object name, JsonNode inner) {
        return inner == null ? found : (found == null ? Json.newObject() : found).set(name.toString(), inner);
    }

    private JsonNode visit(Object value, Place place, JsonNode json) {
        return switch (value) {
            case null -> null;
            case String _, Number _, Boolean _, JsonNode _ -> null;
            case Enum<?> constant -> classIfItCounts(constant.getDeclaringClass(), place, json);
            case Optional<?> optional -> visit(optional.orElse(null), place.ofItems(), json);
            case AtomicReference<?> reference -> visit(reference.get(), place.ofItems(), json);
            case Object[] items -> visitList(Arrays.asList(items), place, json);
            case Set<?> items -> visitUnordered(items, () -> visitSet(items, place));
            case Collection<?> items -> visitList(items, place, json);
            case Map<?, ?> map -> visitUnordered(map.values(), () -> visitMap(map, place, json));
            default -> visitObject(value, place, json);
        };
    }

    private JsonNode visitUnordered(Collection<?> items, Supplier<JsonNode> visit) {
        boolean outer = inMixedSetOrMap;
        inMixedSetOrMap = outer || owners.isEmpty() && identity.requestClasses().hasSeveralClassesIn(items);
        JsonNode found = visit.get();
        inMixedSetOrMap = outer;
        return found;
    }

    private JsonNode visitList(Collection<?> items, Place place, JsonNode json) {
        if (!json.isArray() || json.size() != items.size()) {
            return new OwnForm(json).inspect(items, place);
        }
        noteFieldsOfContainer(items, place);
        Place inner = place.ofItems();
        ObjectNode found = null;
        int i = 0;
        for (Object item : items) {
            found = with(found, i, visit(item, inner, json.get(i++)));
        }
        return found;
    }

    /** The order of a set may differ at a retry, so an item is known by its content. */
    private JsonNode visitSet(Set<?> items, Place place) {
        noteFieldsOfContainer(items, place);
        Place inner = place.ofItems();
        List<String> found = new ArrayList<>();
        for (Object item : items) {
            if (item != null && !UnseenFields.isSearchable(item)) {
                JsonNode json = mapper.valueToTree(item);
                JsonNode supplement = visit(item, inner, json);
                if (supplement != null) {
                    found.add(Digest.canonicalJson(json) + Digest.canonicalJson(supplement));
                }
            }
        }
        return sortedOrNull(found);
    }

    private static JsonNode sortedOrNull(List<String> texts) {
        return texts.isEmpty()
                ? null
                : Json.NODES.textNode(String.join("\n", texts.stream().sorted().toList()));
    }

    private JsonNode visitMap(Map<?, ?> map, Place place, JsonNode json) {
        if (!json.isObject()) {
            return new OwnForm(json).inspect(map, place);
        }
        noteFieldsOfContainer(map, place);
        Place inner = place.ofItems();
        ObjectNode found = null;
        for (Map.Entry<?, ?> entry : map.entrySet()) {
            String name = entry.getKey() instanceof String text ? text : nameOfKey(entry.getKey(), place);
            if (json.has(name)) {
                found = with(found, name, visit(entry.getValue(), inner, json.get(name)));
            }
        }
        return found;
    }

    private String nameOfKey(Object key, Place place) {
        if (key instanceof Integer || key instanceof Long) {
            return key.toString();
        }
        JsonNode entry = mapper.valueToTree(Collections.singletonMap(key, 0));
        new OwnForm(entry).inspect(key, new Place(null, place.field, null, place.excused));
        return entry.fieldNames().next();
    }

    /** A class that extends ArrayList or HashMap has its items there, so its own fields are something else. */
    private void noteFieldsOfContainer(Object container, Place place) {
        Class<?> base = container.getClass();
        while (base.getClassLoader() != null) {
            base = base.getSuperclass();
        }
        if (base != container.getClass() && base != Object.class && !Modifier.isAbstract(base.getModifiers())) {
            for (Field field : JsonLayout.dataFieldsOf(container.getClass())) {
                if (!Modifier.isTransient(field.getModifiers())) {
                    noteIfItMatters(container, field, place);
                }
            }
        }
    }

    private JsonNode visitObject(Object value, Place place, JsonNode json) {
        Class<?> type = JsonShape.namedClassOf(value.getClass());
        if (!JsonShape.ofClass(type).isApplicationClass()) {
            return null;
        }
        JsonLayout layout = JsonLayout.of(withDeclaredArguments(type, place.declared));
        JsonNode members = withoutTypeWrapper(json, type, place);
        if (layout.hasObjectId() && !members.isObject()) {
            return null; // the id stands for the object
        }
        if (layout.hasOwnForm() || !members.isObject()) {
            return new OwnForm(json).inspect(value, place);
        }

        ObjectNode found = with(null, "$class", classIfItCounts(type, place, members));
        owners.add(value);
        for (Field field : layout.unwritten()) {
            if (!isWrittenByAnotherGetter(read(field, value), layout, members)) {
                noteIfItMatters(value, field, place);
            }
        }
        for (Property property : layout.properties()) {
            if (property.field() == null || !property.field().isAnnotationPresent(SuppressDigestWarning.class)) {
                found = with(found, property.name(), visitProperty(value, property, place, members));
            }
        }
        owners.removeLast();
        return found;
    }

    private static JavaType withDeclaredArguments(Class<?> type, JavaType declared) {
        if (declared != null && declared.hasRawClass(type)) {
            return declared;
        }
        try {
            return declared != null && declared.hasGenericTypes()
                    ? TYPES.constructSpecializedType(declared, type, true)
                    : TYPES.constructType(type);
        } catch (IllegalArgumentException unrelated) {
            return TYPES.constructType(type);
        }
    }

    /** Returns the annotation by which Jackson has written a type id for the value, if any. */
    private JsonTypeInfo typeInfoAt(Place place, Class<?> type) {
        if (place.typeInfo != null) {
            return place.typeInfo;
        }
        if (owners.isEmpty()) { // a type id is written at the root, and not for the items of a list there
            return request != null && request.getClass() == type
                    ? JsonShape.ofClass(type).typeInfo()
                    : null;
        }
        return place.declared == null
                ? null
                : JsonShape.ofClass(place.declared.getRawClass()).typeInfo();
    }

    private JsonNode withoutTypeWrapper(JsonNode json, Class<?> type, Place place) {
        JsonTypeInfo info = typeInfoAt(place, type);
        if (!JsonLayout.writesTypeId(info)) {
            return json;
        }
        return switch (info.include()) {
            case WRAPPER_OBJECT -> json.size() == 1 ? json.iterator().next() : json;
            case WRAPPER_ARRAY -> json.isArray() ? json.path(1) : json;
            default -> json;
        };
    }

    private JsonNode visitProperty(Object owner, Property property, Place outer, JsonNode members) {
        Field field = property.field();
        JsonNode json = property.inline() ? members : members.get(property.name());
        if (json == null) {
            // Jackson also omits what is empty or a default. The field that holds this object can hide anything else.
            if (field != null && hidesProperties(outer.field)) {
                noteIfItMatters(owner, field, outer);
            }
            return null;
        }

        Object stored = field == null ? null : read(field, owner);
        if (isWrittenAsItIs(stored, json)) {
            return null;
        }
        Place place = new Place(property.type(), field, property.typeInfo(), isExcused(owner, field, outer));
        if (UnseenFields.isSearchable(stored)) {
            if (place.excused
                    || UnseenFields.isShownIn(UnseenFields.lettersAndDigitsOf(json), stored)
                    || UnseenFields.isBookkeeping(field)) {
                return null;
            }
            if (stored instanceof Number
                    || !property.hasSerializer() && !property.type().hasRawClass(field.getType())) {
                return Json.NODES.textNode(textOf(stored));
            }
            note(place);
            return null;
        }
        if (json.isNull() || property.type().isPrimitive()) {
            return null;
        }

        Object value = property.accessor().getValue(owner);
        if (isAlteredCopy(value, stored)) {
            new OwnForm(json).inspect(stored, place);
        }
        boolean renamed = property.inline() && !(value instanceof Map);
        return property.hasSerializer() || renamed
                ? new OwnForm(json).inspect(value, place)
                : visit(value, place, json);
    }

    private static boolean isWrittenAsItIs(Object stored, JsonNode json) {
        return switch (stored) {
            case String text -> text.equals(json.textValue());
            case BigDecimal decimal -> json.isNumber() && decimal.compareTo(json.decimalValue()) == 0;
            case Number number -> number.equals(json.numberValue());
            case null, default -> false;
        };
    }

    private static boolean isAlteredCopy(Object given, Object stored) {
        return stored != null
                && given != null
                && (given.getClass() == stored.getClass() || given instanceof Collection || given instanceof Map)
                && !Objects.deepEquals(given, stored);
    }

    private static String textOf(Object value) {
        return value instanceof BigDecimal decimal
                ? decimal.stripTrailingZeros().toString()
                : value.toString();
    }

    private static boolean hidesProperties(Field field) {
        return field != null
                && (field.isAnnotationPresent(JsonIgnoreProperties.class)
                        || field.isAnnotationPresent(JsonIncludeProperties.class)
                        || field.isAnnotationPresent(JsonSerialize.class));
    }

    private static boolean isWrittenByAnotherGetter(Object value, JsonLayout layout, JsonNode members) {
        return UnseenFields.isSearchable(value)
                && layout.properties().stream()
                        .anyMatch(property -> property.field() == null
                                && members.path(property.name()).asText().equals(value.toString()));
    }

    /** Returns the name of the class if another could be in this place, and neither the JSON nor the operation tells. */
    private JsonNode classIfItCounts(Class<?> type, Place place, JsonNode json) {
        if (place.declared != null && place.declared.hasRawClass(type)
                || JsonShape.isDigestWarningSuppressed(type)
                || JsonLayout.writesTypeId(typeInfoAt(place, type))) {
            return null;
        }
        if (owners.isEmpty() && identity.requestClasses().isNamedInOperation(type, identity.request)) {
            return inMixedSetOrMap ? Json.NODES.textNode(type.getName()) : null;
        }
        if (place.declared == null) {
            return null;
        }

        Class<?> declared = place.declared.getRawClass();
        if (type.isEnum() && !JsonShape.ofClass(declared).isApplicationClass()) {
            return null;
        }
        List<Class<?>> permitted = JsonShape.leafSubclassesOf(declared);
        boolean confusable = !permitted.contains(type)
                || permitted.stream().anyMatch(other -> other != type && mayLookAlike(type, other, json));
        return confusable ? Json.NODES.textNode(type.getName()) : null;
    }

    private static boolean mayLookAlike(Class<?> type, Class<?> other, JsonNode json) {
        if (type.isEnum() || other.isEnum()) {
            return type.isEnum() && other.isEnum();
        }
        return !json.isObject() || JsonShape.mayHaveSameJson(type, other);
    }

    private void noteIfItMatters(Object owner, Field field, Place outer) {
        Object value = read(field, owner);
        if (!isExcused(owner, field, outer) && UnseenFields.canMatter(field, value) && !refersToOwner(value)) {
            note(new Place(null, field, null, false));
        }
    }

    /** A back reference leads to an object that the JSON has. */
    private boolean refersToOwner(Object value) {
        return owners.stream()
                .anyMatch(owner -> owner == value
                        || value instanceof Collection<?> items
                                && items.stream().anyMatch(item -> item == owner));
    }

    private void note(Place place) {
        if (!place.excused && place.field != null) {
            unseen.add(qualifiedName(place.field));
        }
    }

    private boolean isExcused(Object owner, Field field, Place outer) {
        return outer.excused
                || field != null
                        && (isSuppressed(owner, field)
                                || identity.unseenFields.contains(field.getName())
                                || !identity.unseenFields.isEmpty()
                                        && identity.unseenFields.contains(qualifiedName(field)));
    }

    private static boolean isSuppressed(Object owner, Field field) {
        return field.isAnnotationPresent(SuppressDigestWarning.class)
                || field.getDeclaringClass().isAnnotationPresent(SuppressDigestWarning.class)
                || JsonShape.isDigestWarningSuppressed(JsonShape.namedClassOf(owner.getClass()));
    }

    private static String qualifiedName(Field field) {
        return field.getDeclaringClass().getSimpleName() + "." + field.getName();
    }

    private static Object read(Field field, Object owner) {
        try {
            return field.get(owner);
        } catch (IllegalAccessException e) {
            throw new IllegalStateException(e); // JsonLayout has only accessible fields
        }
    }

    /** A part of the request that the application's code has written. Its texts and numbers are looked for in the JSON. */
    private final class OwnForm {
        private final JsonNode json;
        private final String lettersAndDigits;
        private final List<String> found = new ArrayList<>();
        private int objects;

        OwnForm(JsonNode json) {
            this.json = json;
            lettersAndDigits = UnseenFields.lettersAndDigitsOf(json);
        }

        JsonNode inspect(Object value, Place place) {
            visit(value, place, "", 0);
            return sortedOrNull(found.stream().distinct().toList());
        }

        private void visit(Object value, Place place, String path, int depth) {
            if (value == null || depth > MAX_DEPTH || value.getClass().getName().startsWith("org.hibernate.")) {
                return; // a lazy collection would be loaded
            }
            switch (value) {
                case Object _
                when UnseenFields.isSearchable(value) -> {
                    if (place.excused || place.field == null || UnseenFields.isShownIn(lettersAndDigits, value)) {
                        return;
                    }
                    if (value instanceof Number) {
                        found.add(path + textOf(value));
                    } else {
                        note(place);
                    }
                }
                case Optional<?> optional -> visit(optional.orElse(null), place.ofItems(), path, depth + 1);
                case Object[] items -> visit(Arrays.asList(items), place, path, depth);
                case Map<?, ?> map -> {
                    visit(map.keySet(), new Place(null, place.field, null, place.excused), path, depth);
                    visit(map.values(), place, path, depth);
                }
                case Collection<?> items -> {
                    int i = 0;
                    for (Object item : items) {
                        visit(item, place.ofItems(), items instanceof List ? path + i++ + "/" : path, depth + 1);
                    }
                }
                default -> visitFields(value, place, path, depth);
            }
        }

        private void visitFields(Object value, Place place, String path, int depth) {
            Class<?> type = JsonShape.namedClassOf(value.getClass());
            if (!JsonShape.ofClass(type).isApplicationClass() || refersToOwner(value)) {
                return;
            }
            JsonNode name = classIfItCounts(type, place, json);
            if (name != null) {
                found.add(path + name.asText());
            }
            if (isProtobufMessage(type) || ++objects > MAX_OBJECTS) {
                return;
            }

            JavaType owner = withDeclaredArguments(type, place.declared);
            owners.add(value);
            for (Field field : JsonLayout.of(owner).fields()) {
                Object inner = read(field, value);
                if (!field.isAnnotationPresent(SuppressDigestWarning.class) && UnseenFields.canMatter(field, inner)) {
                    JavaType declared = TYPES.resolveMemberType(
                            field.getGenericType(),
                            owner.findSuperType(field.getDeclaringClass()).getBindings());
                    Place next = new Place(declared, field, null, isExcused(value, field, place));
                    visit(inner, next, path + field.getName() + "/", depth + 1);
                }
            }
            owners.removeLast();
        }

        /** Its printer writes all of a message, and its fields are internal. */
        private static boolean isProtobufMessage(Class<?> type) {
            return type != null
                    && (type.getName().startsWith("com.google.protobuf.") || isProtobufMessage(type.getSuperclass()));
        }
    }
}
