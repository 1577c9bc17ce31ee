package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.Set;
import java.util.function.UnaryOperator;

/**
 * The tags with which Python and TypeScript record what JSON has no form for: see clients/vectors/values.json. Java
 * writes none into a result, and reads them as the JSON from which a mapper makes the declared type.
 */
final class TypeTags {
    static final String TAG_FIELD = "$onced";
    private static final Set<String> FIELDS = Set.of(TAG_FIELD, "value", "as", "zone");

    private TypeTags() {}

    static ObjectNode newTag(String type, JsonNode value) {
        return Json.newObject().put(TAG_FIELD, type).set("value", value);
    }

    /** Wraps each of the application's objects that a reader could take for a tag. */
    static JsonNode escapeObjectsWithTagField(JsonNode value) {
        JsonNode escaped = mapChildren(value, TypeTags::escapeObjectsWithTagField);
        return value.has(TAG_FIELD) ? newTag("object", escaped) : escaped;
    }

    /** Replaces the tags that it knows. Any other stays as it is. */
    static JsonNode replaceTagsWithPlainJson(JsonNode node) {
        if (!node.has(TAG_FIELD)) {
            return mapChildren(node, TypeTags::replaceTagsWithPlainJson);
        }
        JsonNode value = node.path("value");
        String text = value.isTextual() ? value.asText() : "[REDACTED]";
        boolean readable = !text.equals("[REDACTED]");
        if (!node.properties().stream().allMatch(field -> FIELDS.contains(field.getKey()))) {
            return node;
        }
        return switch (node.get(TAG_FIELD).asText()) {
            case "object" -> value.isObject() ? mapChildren(value, TypeTags::replaceTagsWithPlainJson) : node;
            case "set", "list" ->
                value.isArray() && !value.toString().contains("[REDACTED]") ? replaceTagsWithPlainJson(value) : node;
            case "map" -> value.isArray() ? unwrapMapTag(node) : node;
            case "decimal", "bigint" ->
                text.matches("-?(0|[1-9]\\d*)(\\.\\d+)?([eE][+-]?\\d+)?") ? Json.rawNode(text) : node;
            case "bytes" -> readable ? Json.NODES.textNode(text.replace(" ", "")) : node;
            case "duration" -> readable ? Json.NODES.textNode("PT" + text + "S") : node;
            case "datetime", "date", "time", "uuid", "path", "ip", "number" -> readable ? value : node;
            default -> node;
        };
    }

    private static JsonNode unwrapMapTag(JsonNode tag) {
        ObjectNode map = Json.newObject();
        for (JsonNode entry : tag.get("value")) {
            if (entry.isObject() && entry.size() == 1) {
                map.setAll((ObjectNode) mapChildren(entry, TypeTags::replaceTagsWithPlainJson));
            } else if (entry.isArray() && entry.size() == 2) {
                JsonNode key = replaceTagsWithPlainJson(entry.get(0));
                map.set(key.isTextual() ? key.asText() : key.toString(), replaceTagsWithPlainJson(entry.get(1)));
            }
        }
        return map.size() == tag.get("value").size() ? map : tag;
    }

    private static JsonNode mapChildren(JsonNode value, UnaryOperator<JsonNode> change) {
        if (value.isObject()) {
            ObjectNode object = Json.newObject();
            value.properties().forEach(field -> object.set(field.getKey(), change.apply(field.getValue())));
            return object;
        }
        if (value.isArray()) {
            ArrayNode array = Json.NODES.arrayNode();
            value.forEach(item -> array.add(change.apply(item)));
            return array;
        }
        return value;
    }
}
