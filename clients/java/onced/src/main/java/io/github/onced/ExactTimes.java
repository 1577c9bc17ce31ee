package io.github.onced;

import java.sql.Timestamp;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.ZonedDateTime;
import java.time.format.DateTimeFormatter;
import java.time.format.DateTimeFormatterBuilder;
import java.time.format.DateTimeParseException;
import java.time.temporal.TemporalAccessor;
import java.util.Calendar;
import java.util.Date;
import java.util.GregorianCalendar;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TimeZone;
import java.util.function.Function;
import java.util.regex.Pattern;

/**
 * Writes times in ISO 8601 with their nanoseconds, offset and zone, for a mapper whose own format drops some of that. The
 * fraction always has nine digits, which tells this form from the mapper's.
 */
final class ExactTimes {
    private static final DateTimeFormatter FORMAT =
            DateTimeFormatter.ofPattern("[uuuu-MM-dd'T']HH:mm:ss.SSSSSSSSS[XXXXX]['['VV']']", Locale.ROOT);
    private static final DateTimeFormatter UTC_FORMAT =
            new DateTimeFormatterBuilder().appendInstant(9).toFormatter(Locale.ROOT);
    private static final Pattern NINE_DIGITS = Pattern.compile("\\d:\\d\\d:\\d\\d\\.\\d{9}(?!\\d)");

    private static final Map<Class<?>, Function<String, Object>> PARSERS = Map.ofEntries(
            Map.entry(Instant.class, Instant::parse),
            Map.entry(LocalDateTime.class, LocalDateTime::parse),
            Map.entry(LocalTime.class, LocalTime::parse),
            Map.entry(OffsetDateTime.class, OffsetDateTime::parse),
            Map.entry(OffsetTime.class, OffsetTime::parse),
            Map.entry(ZonedDateTime.class, ZonedDateTime::parse),
            Map.entry(Calendar.class, ExactTimes::parseCalendar),
            Map.entry(GregorianCalendar.class, ExactTimes::parseCalendar),
            Map.entry(Timestamp.class, text -> Timestamp.from(Instant.parse(text))),
            Map.entry(
                    java.sql.Date.class,
                    text -> new java.sql.Date(Instant.parse(text).toEpochMilli())),
            Map.entry(Date.class, text -> toDate(Instant.parse(text))));

    static final Set<Class<?>> TYPES = PARSERS.keySet();

    private ExactTimes() {}

    /** GregorianCalendar.from would change the rules for weeks. */
    private static Calendar parseCalendar(String text) {
        ZonedDateTime time = ZonedDateTime.parse(text);
        Calendar calendar = new GregorianCalendar(TimeZone.getTimeZone(time.getZone()));
        calendar.setTimeInMillis(time.toInstant().toEpochMilli());
        return calendar;
    }

    /** A Date with more than milliseconds was a Timestamp. */
    private static Date toDate(Instant instant) {
        return instant.getNano() % 1_000_000 == 0 ? Date.from(instant) : Timestamp.from(instant);
    }

    /** The class of the time is one of {@link #TYPES}. */
    static String format(Object time) {
        return switch (time) {
            case java.sql.Date day -> UTC_FORMAT.format(Instant.ofEpochMilli(day.getTime()));
            case Date date -> UTC_FORMAT.format(date.toInstant());
            case Calendar calendar ->
                FORMAT.format(calendar.toInstant().atZone(calendar.getTimeZone().toZoneId()));
            case Instant instant -> UTC_FORMAT.format(instant);
            default -> FORMAT.format((TemporalAccessor) time);
        };
    }

    /** Returns null unless {@link #format} could have written the text for this type. */
    static Object parse(String text, Class<?> type) {
        try {
            return NINE_DIGITS.matcher(text).find() ? PARSERS.get(type).apply(text) : null;
        } catch (DateTimeParseException anotherForm) {
            return null;
        }
    }
}
