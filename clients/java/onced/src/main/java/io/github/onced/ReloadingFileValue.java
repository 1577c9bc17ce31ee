package io.github.onced;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/** A value that is made from files, and made again when they change. While they are not usable, the former one stays. */
final class ReloadingFileValue<T> {
    private static final long RELOAD_INTERVAL_NANOS = TimeUnit.SECONDS.toNanos(5);

    private final List<Path> files;
    private final Function<List<String>, T> parse;
    private final Log log;
    private List<String> texts;
    private long readAt;
    private T value;

    /** Throws IllegalArgumentException if the files are not usable now. */
    ReloadingFileValue(List<Path> files, Function<List<String>, T> parse, Log log) {
        this.files = files;
        this.parse = parse;
        this.log = log;
        reload();
    }

    /** Returns the value. The files are read every few seconds, or at once. */
    synchronized T get(boolean atOnce) {
        if (atOnce || System.nanoTime() - readAt > RELOAD_INTERVAL_NANOS) {
            try {
                reload();
            } catch (IllegalArgumentException e) {
                log.warnOnce("the former credentials stay in use: " + e.getMessage());
            }
        }
        return value;
    }

    private void reload() {
        readAt = System.nanoTime();
        List<String> found = new ArrayList<>();
        files.forEach(file -> found.add(readText(file)));
        if (!found.equals(texts)) {
            value = parse.apply(found);
            texts = found;
        }
    }

    /** Reads UTF-8, or UTF-16 with a byte order mark, as PowerShell writes it. */
    private static String readText(Path file) {
        try {
            byte[] b = Files.readAllBytes(file);
            boolean wide = b.length > 1 && (b[0] == -1 && b[1] == -2 || b[0] == -2 && b[1] == -1);
            String text = new String(b, wide ? StandardCharsets.UTF_16 : StandardCharsets.UTF_8);
            return text.startsWith("\uFEFF") ? text.substring(1) : text;
        } catch (IOException e) {
            throw new IllegalArgumentException(file + " cannot be read: " + e, e);
        }
    }
}
