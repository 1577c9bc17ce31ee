package io.github.onced;

import com.fasterxml.jackson.core.JsonFactory;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.core.StreamReadConstraints;
import java.io.IOException;
import java.io.StringWriter;
import java.util.ArrayList;
import java.util.List;

/**
 * The column outcome of onced_effects. All clients write the same form.
 *
 * @param response null if there is none
 * @param failure null if the work has succeeded
 */
record TxMarker(String text, EncodedResult response, Failed failure) {
    private static final JsonFactory JSON = JsonFactory.builder()
            .streamReadConstraints(StreamReadConstraints.builder()
                    .maxNumberLength(Integer.MAX_VALUE)
                    .maxNestingDepth(Integer.MAX_VALUE)
                    .maxNameLength(Integer.MAX_VALUE)
                    .maxStringLength(Integer.MAX_VALUE)
                    .build())
            .build();

    /** Makes the marker of this attempt. The restore runbook needs the namespace first, and one line. */
    static TxMarker fromResultOrFailure(String namespace, String key, EncodedResult response, Failed failure)
            throws IOException {
        StringWriter text = new StringWriter();
        try (JsonGenerator json = JSON.createGenerator(text)) {
            json.writeStartObject();
            json.writeStringField("namespace", namespace);
            json.writeStringField("key", key);
            json.writeStringField("verdict", failure == null ? "committed" : "failed");
            if (response != null && response.json() == null) {
                json.writeBooleanField("responseOmitted", true);
            } else if (response != null) {
                json.writeFieldName("response");
                json.writeRawValue(response.json().replace("\r", "").replace("\n", ""));
            }
            if (failure != null) {
                json.writeStringField("errorCode", failure.code());
            }
            json.writeEndObject();
        }
        return new TxMarker(text.toString(), response, failure);
    }

    /** Reads the marker of another attempt, or returns null if it has no outcome. The response keeps its digits. */
    static TxMarker parse(String text, ResultEncoding results) {
        String verdict = null;
        String code = null;
        EncodedResult response = null;
        try (JsonParser json = JSON.createParser(text.toCharArray())) {
            json.nextToken();
            for (String name; (name = json.nextFieldName()) != null; ) {
                JsonToken value = json.nextToken();
                int from = (int) json.currentTokenLocation().getCharOffset();
                json.skipChildren().finishToken();
                int to = (int) json.currentLocation().getCharOffset();
                switch (name) {
                    case "verdict" -> verdict = json.getText();
                    case "errorCode" -> code = json.getText();
                    case "response" -> response = new EncodedResult(text.substring(from, to), null, true);
                    case "responseOmitted" ->
                        response = value == JsonToken.VALUE_TRUE ? newOmittedEncodedResult() : response;
                    default -> {}
                }
            }
        } catch (IOException malformed) {
            return null;
        }
        if ("failed".equals(verdict)) {
            return new TxMarker(text, response, new Failed(null, code, response, null, true, true, results));
        }
        return "committed".equals(verdict)
                ? new TxMarker(text, response == null ? newOmittedEncodedResult() : response, null)
                : null;
    }

    private static EncodedResult newOmittedEncodedResult() {
        return new EncodedResult(null, null, true);
    }

    /** Reads a JSON array of strings. */
    static List<String> parseStringArray(String array) throws IOException {
        List<String> items = new ArrayList<>();
        try (JsonParser json = JSON.createParser(array)) {
            json.nextToken();
            for (String item; (item = json.nextTextValue()) != null; ) {
                items.add(item);
            }
        }
        return items;
    }

    /** Ends as the work of a guarded call does. */
    EncodedResult resultOrThrowStoredFailure() {
        if (failure != null) {
            throw failure;
        }
        return response;
    }
}
