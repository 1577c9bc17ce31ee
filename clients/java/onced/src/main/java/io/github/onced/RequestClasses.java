package io.github.onced;

import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/**
 * Finds the classes in a value that its digest does not tell from others, such as Capture(id, amount) and Refund(id,
 * amount). It looks into collections, and not into objects. {@link Integration#classes} explains the components.
 */
record RequestClasses(Object value, Set<Class<?>> declared, boolean alternatives) {
    private static final int MAX_DEPTH = 8;

    /** Returns the names of the classes that others could stand in for, or null if there are none. */
    CallIdentity.OperationVariant classNamesAsOperationVariant(Object request) {
        boolean digested = value == request;
        if (value == null || hasTypeInfoAtRoot(request) && JsonLayout.writesTypeId(value.getClass())) {
            return null; // Jackson writes a type id at the root, and not for the items of a collection
        }
        List<Class<?>> found = new ArrayList<>();
        collectConfusableClasses(value, found, 0);
        if (found.isEmpty()) {
            return null;
        }
        boolean ambiguous = found.stream().distinct().anyMatch(type -> isAmbiguous(type, digested));
        List<String> names = found.stream().map(Class::getName).toList();
        return new CallIdentity.OperationVariant("[" + String.join(",", names) + "]", ambiguous);
    }

    boolean hasTypeInfoAtRoot(Object request) {
        return value == request && JsonShape.ofClass(value.getClass()).hasTypeInfo();
    }

    /** Returns whether the operation names this class, if the request has it outside of any object. */
    boolean isNamedInOperation(Class<?> type, Object request) {
        return value == request && JsonShape.ofClass(type).isApplicationClass() && isAmbiguous(type, true);
    }

    boolean hasSeveralClassesIn(Collection<?> items) {
        List<Class<?>> found = new ArrayList<>();
        collectConfusableClasses(items, found, 0);
        return found.stream().distinct().count() > 1;
    }

    /** Returns whether the application knows of each class that others could stand in for. */
    boolean areWarningsSuppressed() {
        List<Class<?>> found = new ArrayList<>();
        collectConfusableClasses(value, found, 0);
        return found.stream().allMatch(JsonShape::isDigestWarningSuppressed);
    }

    private void collectConfusableClasses(Object item, List<Class<?>> found, int depth) {
        if (item == null || depth > MAX_DEPTH) {
            return;
        }
        if (item instanceof Optional<?> optional) {
            collectConfusableClasses(optional.orElse(null), found, depth + 1);
        } else if (item instanceof Object[] array) {
            for (Object inner : array) {
                collectConfusableClasses(inner, found, depth + 1);
            }
        } else if (item instanceof Map<?, ?> map) {
            collectConfusableClasses(map.values(), found, depth + 1);
        } else if (item instanceof Collection<?> items) {
            int first = found.size();
            items.forEach(inner -> collectConfusableClasses(inner, found, depth + 1));
            if (!(items instanceof List)) { // its order may differ at a retry
                found.subList(first, found.size()).sort(Comparator.comparing(Class::getName));
            }
        } else if (JsonShape.ofClass(item.getClass()).isApplicationClass()) {
            Class<?> type = item.getClass();
            if (isUndeclared(type) || !alternativeClassesOf(type).isEmpty()) {
                found.add(type);
            }
        }
    }

    private boolean isAmbiguous(Class<?> type, boolean digested) {
        return isUndeclared(type)
                || alternativeClassesOf(type).stream()
                        .anyMatch(other -> !digested || JsonShape.mayHaveSameJson(type, other));
    }

    /** The subclasses of a sealed type count as declared with it, because they are all known. */
    private boolean isUndeclared(Class<?> type) {
        return declared != null
                && !declared.contains(type)
                && Collections.disjoint(declared, JsonShape.ofClass(type).sealedSupertypes());
    }

    private List<Class<?>> alternativeClassesOf(Class<?> type) {
        List<Class<?>> siblings = JsonShape.ofClass(type).siblings();
        if (!alternatives) {
            return siblings;
        }
        List<Class<?>> others = new ArrayList<>(siblings);
        for (Class<?> other : declared) {
            others.addAll(JsonShape.leafSubclassesOf(other));
        }
        others.removeIf(other -> other == type || !JsonShape.ofClass(other).isApplicationClass());
        return others;
    }
}
