package io.github.onced;

import io.github.onced.ResultFields.ContentField;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.Enumeration;
import java.util.IdentityHashMap;
import java.util.Iterator;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.BaseStream;

/** Finds an iterator or a stream in a result. A mapper would use it up, and the first caller would get it empty. */
final class SingleUseFinder {
    private final ResultFields fields;
    private final Set<Object> visited = Collections.newSetFromMap(new IdentityHashMap<>());

    private SingleUseFinder(ResultFields fields) {
        this.fields = fields;
    }

    static boolean findsIn(Object result, ResultFields fields) {
        try {
            return new SingleUseFinder(fields).visit(result);
        } catch (RuntimeException | StackOverflowError unreadable) {
            return false;
        }
    }

    private boolean visit(Object value) {
        return switch (value) {
            case null -> false;
            case String _, Number _, Enum<?> _ -> false;
            case Iterator<?> _, Enumeration<?> _, BaseStream<?, ?> _ -> true;
            case Optional<?> optional -> visit(optional.orElse(null));
            case Object[] array -> visitItems(array, Arrays.asList(array));
            case Collection<?> items -> visitItems(items, items);
            case Map<?, ?> map -> visitItems(map, map.values());
            default -> !ResultFields.isOfJdk(value.getClass()) && visited.add(value) && visitFields(value);
        };
    }

    private boolean visitItems(Object container, Collection<?> items) {
        boolean wouldBeLoaded = container.getClass().getName().startsWith("org.hibernate.");
        return !wouldBeLoaded && visited.add(container) && items.stream().anyMatch(this::visit);
    }

    private boolean visitFields(Object value) {
        for (ContentField field : fields.layoutOf(value.getClass()).fields()) {
            if (visit(field.valueIn(value))) {
                return true;
            }
        }
        return false;
    }
}
