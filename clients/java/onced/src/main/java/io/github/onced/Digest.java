package io.github.onced;

import com.fasterxml.jackson.annotation.JsonAutoDetect.Visibility;
import com.fasterxml.jackson.annotation.PropertyAccessor;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.json.JsonMapper;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.MathContext;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.Comparator;
import java.util.HexFormat;
import java.util.List;
import java.util.Set;
import java.util.stream.Collectors;

/**
 * Makes the digest of a request: see "Requests: what counts as the same" in docs/reference/semantics.md. It has a mapper of its
 * own, so that a change to the application's mapper does not turn retries into conflicts.
 */
final class Digest {
    /** Its value goes into a record, which tells that from the records of 0.9.0 and before. */
    static final String VERSION_HEADER = "Onced-Digest-Version";

    private static final int MAX_DEPTH = 64;
    private static final int MAX_STEPS_IN_MESSAGE = 8;
    static final ObjectMapper MAPPER = mapperBuilder().build();

    /** A request as JSON. */
    record RequestJson(JsonNode tree, boolean byCodec) {}

    private Digest() {}

    static JsonMapper.Builder mapperBuilder() {
        return JacksonCodec.baseMapperBuilder()
                .visibility(PropertyAccessor.FIELD, Visibility.ANY)
                .addModule(JacksonCodec.serializerModule("content", Digest::customWriterFor));
    }

    static BeanDescription introspectClass(Class<?> type) {
        return MAPPER.getSerializationConfig().introspect(MAPPER.constructType(type));
    }

    /** The codec writes what the own mapper cannot, such as a message of Protocol Buffers. */
    static String hashRequestOrRefuse(CallIdentity identity, Codec codec) {
        try {
            RequestJson written = toRequestJson(identity.request, codec);
            byte[] canonical = canonicalBytes(written.tree());
            RequestInspector inspector = new RequestInspector(identity, MAPPER);
            JsonNode supplement = inspector.findSupplement(identity.request, written);
            inspector.rejectUnseenFields();
            return hashWithSupplement(canonical, supplement);
        } catch (StackOverflowError e) {
            throw new IllegalArgumentException("the request contains itself");
        }
    }

    /** The supplement has what the JSON does not show, or is null. No canonical JSON has a line break. It is a stored format. */
    static String hashWithSupplement(byte[] canonical, JsonNode supplement) {
        return hashCanonicalBytes(
                supplement == null
                        ? canonical
                        : utf8(hashCanonicalBytes(canonical) + "\n" + canonicalJson(supplement)));
    }

    static String hashCanonicalBytes(byte[] canonical) {
        return "sha256-" + sha256Hex(canonical);
    }

    static byte[] canonicalBytes(JsonNode request) {
        return utf8(canonicalJson(request));
    }

    static RequestJson toRequestJson(Object request, Codec codec) {
        try {
            return new RequestJson(MAPPER.valueToTree(request), false);
        } catch (IllegalArgumentException e) {
            if (codec != JacksonCodec.STANDARD && !Errors.isCausedBy(e, Lazy.Refusal.class)) {
                try {
                    JsonNode written = JacksonCodec.EXACT.readTree(codec.encode(request));
                    if (!written.toString().contains("{}")) { // as which a lenient mapper writes what it cannot read
                        return new RequestJson(written, true);
                    }
                } catch (Exception also) {
                    e.addSuppressed(also);
                }
            }
            throw new IllegalArgumentException(
                    "the request cannot be compared by its content" + placeOfFailure(e)
                            + ": pass only the values that count, as the request of the Call or of @Once ("
                            + e.getMessage()
                            + ")",
                    e);
        }
    }

    /** Jackson names the field only at the end of its message, which may be long. */
    private static String placeOfFailure(IllegalArgumentException e) {
        if (!(e.getCause() instanceof JsonMappingException cause)
                || cause.getPath().isEmpty()) {
            return "";
        }
        return cause.getPath().stream()
                .limit(MAX_STEPS_IN_MESSAGE)
                .map(step -> step.getFieldName() == null ? "[" + step.getIndex() + "]" : "." + step.getFieldName())
                .collect(Collectors.joining("", ", because of request", ""));
    }

    /** Sets and bytes have the forms of clients/vectors/values.json. */
    private static JacksonCodec.JsonValueWriter customWriterFor(Class<?> type) {
        if (Set.class.isAssignableFrom(type)) {
            return (value, out) -> {
                List<JsonNode> items = new ArrayList<>();
                ObjectMapper mapper = out.getCodec() instanceof ObjectMapper own ? own : MAPPER;
                ((Set<?>) value).forEach(item -> items.add(mapper.valueToTree(item)));
                items.sort(Comparator.comparing(item -> utf8(canonicalJson(item)), Arrays::compareUnsigned));
                out.writeTree(TypeTags.newTag("set", Json.NODES.arrayNode().addAll(items)));
            };
        }
        if (type == byte[].class) {
            return (value, out) -> {
                String text = Base64.getEncoder().encodeToString((byte[]) value);
                out.writeTree(TypeTags.newTag("bytes", Json.NODES.textNode(text.replaceAll(".{12}(?!$)", "$0 "))));
            };
        }
        if (type.getName().startsWith("tools.jackson.databind.node.")) {
            return (value, out) -> out.writeTree(JacksonCodec.EXACT.readTree(value.toString()));
        }
        return null;
    }

    static String canonicalJson(JsonNode value) {
        StringBuilder out = new StringBuilder();
        writeCanonical(value, out, 0);
        return out.toString();
    }

    private static void writeCanonical(JsonNode value, StringBuilder out, int depth) {
        if (value.isContainerNode() && depth == MAX_DEPTH) {
            throw new IllegalArgumentException("the request nests deeper than " + MAX_DEPTH + " levels");
        }

        if (value.isObject()) {
            List<String> names = new ArrayList<>();
            value.fieldNames().forEachRemaining(names::add);
            names.sort(null);
            out.append('{');
            for (int i = 0; i < names.size(); i++) {
                writeQuoted(names.get(i), out.append(i == 0 ? "" : ","));
                writeCanonical(value.get(names.get(i)), out.append(':'), depth + 1);
            }
            out.append('}');
        } else if (value.isArray()) {
            out.append('[');
            for (int i = 0; i < value.size(); i++) {
                writeCanonical(value.get(i), out.append(i == 0 ? "" : ","), depth + 1);
            }
            out.append(']');
        } else if (value.isTextual() || value.isBinary()) {
            writeQuoted(value.asText(), out);
        } else if (value.isBigDecimal()) {
            out.append(formatAsNumberOrDecimalTag(value.decimalValue().stripTrailingZeros()));
        } else if (value.isFloatingPointNumber()) {
            double n = value.isFloat() ? Double.parseDouble(Float.toString(value.floatValue())) : value.doubleValue();
            if (!Double.isFinite(n)) {
                throw new IllegalArgumentException("the request has the number " + n + ", and JSON has none such");
            }
            out.append(formatNumber(shortestDecimal(n)));
        } else if (value.isPojo()) { // a field with @JsonRawValue
            try {
                writeCanonical(JacksonCodec.EXACT.readTree(value.toString()), out, depth);
            } catch (IOException e) {
                throw new IllegalArgumentException("the request has a raw value that is not JSON", e);
            }
        } else {
            out.append(value.asText());
        }
    }

    /** A decimal is a number if JSON's numbers tell it from all others. Otherwise it is a tag, so no digit is lost. */
    private static String formatAsNumberOrDecimalTag(BigDecimal n) {
        double near = Double.parseDouble(n.toString());
        if (n.scale() <= 0 && n.precision() - n.scale() <= 21
                || Double.isFinite(near) && shortestDecimal(near).equals(n)) {
            return formatNumber(n);
        }
        return TypeTags.newTag("decimal", Json.NODES.textNode(n.unscaledValue() + "e" + -n.scale()))
                .toString();
    }

    /** BigDecimal.valueOf gives the fewest digits, but never fewer than two. */
    private static BigDecimal shortestDecimal(double n) {
        BigDecimal digits = BigDecimal.valueOf(n);
        BigDecimal one = digits.round(new MathContext(1));
        return (Double.parseDouble(one.toString()) == n ? one : digits).stripTrailingZeros();
    }

    /** Writes a number as ECMAScript does. */
    private static String formatNumber(BigDecimal n) {
        int exponent = n.precision() - n.scale() - 1;
        if (exponent >= -6 && exponent < 21) {
            return n.toPlainString();
        }
        return n.scaleByPowerOfTen(-exponent).toPlainString() + (exponent > 0 ? "e+" : "e") + exponent;
    }

    private static void writeQuoted(String text, StringBuilder out) {
        if (Json.hasUnpairedSurrogate(text)) {
            throw new IllegalArgumentException("the request has half of a surrogate pair, which is no text");
        }
        out.append('"');
        for (int i = 0; i < text.length(); i++) {
            char c = text.charAt(i);
            int escape = c < ' ' || c == '"' || c == '\\' ? "\"\\\b\t\n\f\r".indexOf(c) : -1;
            if (escape >= 0) {
                out.append('\\').append("\"\\btnfr".charAt(escape));
            } else if (c < ' ') {
                out.append("\\u").append(HexFormat.of().toHexDigits(c));
            } else {
                out.append(c);
            }
        }
        out.append('"');
    }

    private static byte[] utf8(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    static String sha256Hex(byte[] bytes) {
        try {
            return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(bytes));
        } catch (NoSuchAlgorithmException e) {
            throw new IllegalStateException(e); // every JDK has it
        }
    }
}
