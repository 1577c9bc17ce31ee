package io.github.onced;

import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.lang.reflect.WildcardType;
import java.util.Arrays;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;

/** Knows the types whose work has not ended when they are returned. Futures are awaited, and the others refused. */
final class Lazy {
    private static final Set<String> LAZY_TYPE_NAMES = Set.of(
            "java.util.stream.BaseStream",
            "java.util.Iterator",
            "java.util.Spliterator",
            "java.util.Enumeration",
            "java.util.concurrent.Callable",
            "java.util.concurrent.Flow$Publisher",
            "java.io.InputStream",
            "java.io.Reader",
            "org.reactivestreams.Publisher",
            "io.smallrye.mutiny.Uni",
            "io.reactivex.rxjava3.core.CompletableSource",
            "io.reactivex.rxjava3.core.MaybeSource",
            "io.reactivex.rxjava3.core.ObservableSource",
            "io.reactivex.rxjava3.core.SingleSource",
            "kotlin.sequences.Sequence",
            "kotlinx.coroutines.Job",
            "kotlinx.coroutines.flow.Flow",
            "org.springframework.web.context.request.async.DeferredResult",
            "org.springframework.web.context.request.async.WebAsyncTask");

    private static final ClassValue<Boolean> LAZY = new ClassValue<>() {
        @Override
        protected Boolean computeValue(Class<?> type) {
            return LAZY_TYPE_NAMES.contains(type.getName())
                    || type.getName().contains("$$Lambda")
                    || type.getSuperclass() != null && get(type.getSuperclass())
                    || Arrays.stream(type.getInterfaces()).anyMatch(this::get);
        }
    };

    static final class Refusal extends IllegalArgumentException {
        private static final long serialVersionUID = 1L;

        Refusal(Class<?> type) {
            super("a " + type.getName() + " does its work later, where it is not guarded:"
                    + " use the finished value, such as a List, or return a CompletableFuture of it");
        }
    }

    private Lazy() {}

    static boolean isLazy(Class<?> type) {
        return LAZY.get(type);
    }

    static boolean isFuture(Class<?> type) {
        return Future.class.isAssignableFrom(type) || CompletionStage.class.isAssignableFrom(type);
    }

    /** Returns the type of what is recorded: the result of a future, or else the type itself. */
    static Type unwrapFutureType(Type type) {
        if (!isFuture(rawClassOf(type))) {
            return type;
        }
        return type instanceof ParameterizedType generic ? generic.getActualTypeArguments()[0] : Object.class;
    }

    /** Refuses the type of a result if it is or contains a lazy one, or a future that a replay cannot make. */
    static void rejectUnsupportedResultType(Type type) {
        if (isFuture(rawClassOf(type)) && !rawClassOf(type).isAssignableFrom(CompletableFuture.class)) {
            throw new Refusal(rawClassOf(type));
        }
        rejectLazyOrFutureType(unwrapFutureType(type));
    }

    private static void rejectLazyOrFutureType(Type type) {
        KotlinTypes.rejectKotlinResult(rawClassOf(type));
        if (isLazy(rawClassOf(type)) || isFuture(rawClassOf(type))) {
            throw new Refusal(rawClassOf(type));
        }
        if (type instanceof ParameterizedType generic) {
            Arrays.stream(generic.getActualTypeArguments()).forEach(Lazy::rejectLazyOrFutureType);
        }
    }

    static Class<?> rawClassOf(Type type) {
        if (type instanceof ParameterizedType generic) {
            return rawClassOf(generic.getRawType());
        }
        if (type instanceof WildcardType wildcard) {
            return rawClassOf(wildcard.getUpperBounds()[0]);
        }
        return type instanceof Class<?> plain ? plain : Object.class;
    }
}
