package io.github.onced;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.lang.reflect.Type;

record JacksonCodec(ObjectMapper mapper) implements Codec {
    static final Codec STANDARD = new JacksonCodec(new ObjectMapper().findAndRegisterModules());

    @Override
    public String encode(Object value) throws IOException {
        return mapper.writeValueAsString(value);
    }

    @Override
    public Object decode(String json, Type type) throws IOException {
        return mapper.readValue(json, mapper.constructType(type));
    }
}
