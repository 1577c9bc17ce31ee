package io.github.onced;

import com.fasterxml.jackson.core.JsonFactory;
import com.fasterxml.jackson.core.JsonParseException;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.StreamReadConstraints;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.util.RawValue;
import java.io.IOException;
import java.math.BigDecimal;

/** The JSON of the API. */
final class Json {
    static final JsonNodeFactory NODES = JsonNodeFactory.instance;
    /** A double keeps any number with this many significant digits. */
    static final int DIGITS_OF_DOUBLE = 15;

    private static final ObjectMapper MAPPER = new ObjectMapper(JsonFactory.builder()
            .streamReadConstraints(StreamReadConstraints.builder() // a whole response may be one name or one number
                    .maxNameLength(Integer.MAX_VALUE)
                    .maxNumberLength(Integer.MAX_VALUE)
                    .build())
            .build());

    private Json() {}

    static ObjectNode newObject() {
        return NODES.objectNode();
    }

    /** Returns a node that is written as this text. */
    static JsonNode rawNode(String json) {
        return NODES.rawValueNode(new RawValue(json));
    }

    /** Parses one value. A number with a fraction or an exponent keeps its text, so that no amount is rounded. */
    static JsonNode read(String text) throws IOException {
        try (JsonParser parser = MAPPER.createParser(text)) {
            JsonNode value = parser.nextToken() == null ? null : read(parser);
            if (value == null || parser.nextToken() != null) {
                throw new JsonParseException(parser, "the text is not one JSON value");
            }
            return value;
        }
    }

    private static JsonNode read(JsonParser parser) throws IOException {
        switch (parser.currentToken()) {
            case START_OBJECT:
                ObjectNode object = newObject();
                for (String name = parser.nextFieldName(); name != null; name = parser.nextFieldName()) {
                    parser.nextToken();
                    if (object.replace(name, read(parser)) != null) {
                        throw new JsonParseException(parser, "the field " + name + " occurs twice");
                    }
                }
                return object;

            case START_ARRAY:
                ArrayNode array = NODES.arrayNode();
                while (parser.nextToken() != JsonToken.END_ARRAY) {
                    array.add(read(parser));
                }
                return array;

            case VALUE_STRING:
                return NODES.textNode(parser.getText());
            case VALUE_NUMBER_INT:
                return parser.getTextLength() < 19
                        ? NODES.numberNode(parser.getLongValue())
                        : rawNode(parser.getText());
            case VALUE_NUMBER_FLOAT:
                return rawNode(parser.getText());
            case VALUE_NULL:
                return NODES.nullNode();
            default:
                return NODES.booleanNode(parser.getBooleanValue());
        }
    }

    /** Returns whether JSON has a number with a fraction or an exponent that would lose digits as a double. */
    static boolean hasNumberThatDoubleRounds(String json) throws IOException {
        if (!hasLongRunOfDigits(json)) {
            return false;
        }
        try (JsonParser parser = MAPPER.createParser(json)) {
            for (JsonToken token = parser.nextToken(); token != null; token = parser.nextToken()) {
                if (token == JsonToken.VALUE_NUMBER_FLOAT && parser.getTextLength() > DIGITS_OF_DOUBLE) {
                    BigDecimal exact = parser.getDecimalValue();
                    double rounded = exact.doubleValue();
                    if (Double.isInfinite(rounded) || exact.compareTo(BigDecimal.valueOf(rounded)) != 0) {
                        return true;
                    }
                }
            }
            return false;
        }
    }

    private static boolean hasLongRunOfDigits(String text) {
        int run = 0;
        for (int i = 0; i < text.length() && run <= DIGITS_OF_DOUBLE; i++) {
            char c = text.charAt(i);
            run = c >= '0' && c <= '9' || c == '.' ? run + 1 : 0;
        }
        return run > DIGITS_OF_DOUBLE;
    }

    /** Returns whether a text has half of a surrogate pair, which UTF-8 would turn into a question mark. */
    static boolean hasUnpairedSurrogate(String text) {
        for (int i = 0; i < text.length(); i++) {
            if (Character.isSurrogate(text.charAt(i)) && Character.isBmpCodePoint(text.codePointAt(i++))) {
                return true;
            }
        }
        return false;
    }
}
