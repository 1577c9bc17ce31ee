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
    static final String MARK = "$onced";
    private static final Set<String> FIELDS = Set.of(MARK, "value", "as", "zone");

    private TypeTags() {}

    static ObjectNode tag(String type, JsonNode value) {
        return Json.object().put(MARK, type).set("value", value);
    }

    /** Wraps each of the application's objects that a reader could take for a tag. */
    static JsonNode escape(JsonNode value) {
        JsonNode escaped = children(value, TypeTags::escape);
        return value.has(MARK) ? tag("object", escaped) : escaped;
    }

    /** Replaces the tags that it knows. Any other stays as it is. */
    static JsonNode unwrap(JsonNode node) {
        if (!node.has(MARK)) {
            return children(node, TypeTags::unwrap);
        }
        JsonNode value = node.path("value");
        String text = value.isTextual() ? value.asText() : "[REDACTED]";
        boolean readable = !text.equals("[REDACTED]");
        if (!node.properties().stream().allMatch(field -> FIELDS.contains(field.getKey()))) {
            return node;
        }
        return switch (node.get(MARK).asText()) {
            case "object" -> value.isObject() ? children(value, TypeTags::unwrap) : node;
            case "set", "list" -> value.isArray() && !value.toString().contains("[REDACTED]") ? unwrap(value) : node;
            case "map" -> value.isArray() ? map(node) : node;
            case "decimal", "bigint" ->
                text.matches("-?(0|[1-9]\\d*)(\\.\\d+)?([eE][+-]?\\d+)?") ? Json.raw(text) : node;
            case "bytes" -> readable ? Json.NODES.textNode(text.replace(" ", "")) : node;
            case "duration" -> readable ? Json.NODES.textNode("PT" + text + "S") : node;
            case "datetime", "date", "time", "uuid", "path", "ip", "number" -> readable ? value : node;
            default -> node;
        };
    }

    private static JsonNode map(JsonNode tag) {
        ObjectNode map = Json.object();
        for (JsonNode entry : tag.get("value")) {
            if (entry.isObject() && entry.size() == 1) {
                map.setAll((ObjectNode) children(entry, TypeTags::unwrap));
            } else if (entry.isArray() && entry.size() == 2) {
                JsonNode key = unwrap(entry.get(0));
                map.set(key.isTextual() ? key.asText() : key.toString(), unwrap(entry.get(1)));
            }
        }
        return map.size() == tag.get("value").size() ? map : tag;
    }

    private static JsonNode children(JsonNode value, UnaryOperator<JsonNode> change) {
        if (value.isObject()) {
            ObjectNode object = Json.object();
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
