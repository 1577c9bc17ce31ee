package io.github.onced;

import java.util.Objects;
import tools.jackson.databind.ObjectMapper;

/** Support for Jackson 3. It is not a part of {@link Codec}, which must load in a program without Jackson 3. */
public final class Jackson3 {
    private Jackson3() {}

    /** Returns a codec that uses your own mapper of Jackson 3. */
    public static Codec codec(ObjectMapper mapper) {
        return new Jackson3Codec(Objects.requireNonNull(mapper, "the mapper is null"));
    }
}
