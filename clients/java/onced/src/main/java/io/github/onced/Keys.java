package io.github.onced;

import java.util.Arrays;
import java.util.stream.Collectors;

final class Keys {
    private Keys() {}

    static String of(Object... parts) {
        return Arrays.stream(parts).map(Object::toString).collect(Collectors.joining(":"));
    }
}
