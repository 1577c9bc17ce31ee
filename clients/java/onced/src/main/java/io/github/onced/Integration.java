package io.github.onced;

import java.lang.reflect.Type;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Set;
import java.util.function.Predicate;

/** What a framework such as onced-spring tells the client about a call. Applications do not need it. */
public final class Integration {
    /** What to do about a call whose rows could be rolled back after its key is committed. */
    public static final String TRANSACTION_ADVICE = "If the work writes rows, call it outside of the transaction, or"
            + " use Tx, which is tx = true in @Once. If its effect is outside the database, as a card's charge is, say"
            + " so with outsideDatabase in the Call or in @Once";

    private Integration() {}

    /** Takes a finished transaction of Spring off the thread, as in afterCommit. The result puts it back. */
    public static Runnable suspendFinishedTransaction() {
        return OpenTransactions.suspendIfFinished();
    }

    /** Returns whether the call has {@link Call#outsideDatabase}. */
    public static boolean isOutsideDatabase(Call call) {
        return call.identity.outsideDatabase;
    }

    /** Gives the type that the request is declared as, so that a class counts where another could be in its place. */
    public static Call declaredType(Call call, Type type) {
        return call.withChangedIdentity(identity -> identity.declaredType = type);
    }

    /** The same for each item of a request that is a list. An item without a declared type has null. */
    public static Call declaredItemTypes(Call call, List<Type> types) {
        return call.withChangedIdentity(identity -> identity.declaredItemTypes = types);
    }

    /** Names the kind of work unless {@link Call#operation} does. The client extends it where it is ambiguous. */
    public static Call defaultOperation(Call call, String name) {
        return call.withChangedIdentity(identity -> identity.defaultOperation = name);
    }

    /** Returns a default operation as it is recorded without a variant. Two names may have the same. */
    public static String recorded(String defaultOperation) {
        return OperationNames.sanitizeAndTruncate(defaultOperation);
    }

    /** Adds a name to the default operation if the work is ambiguous. Records with and without it are the call's own. */
    public static Call variant(Call call, String name, boolean ambiguous) {
        CallIdentity.OperationVariant variant = new CallIdentity.OperationVariant(name, ambiguous);
        return call.withChangedIdentity(
                identity -> identity.variants = CallIdentity.listWithItemAppended(identity.variants, variant));
    }

    /**
     * Lets the classes of a value extend the default operation, where the request does not tell them from others.
     *
     * @param declared the classes that the receiver names, or null if they are not known. Any other is ambiguous
     * @param alternatives whether the declared classes can stand in each other's place
     */
    public static Call classes(Call call, Object value, Set<Class<?>> declared, boolean alternatives) {
        return call.withChangedIdentity(
                identity -> identity.classes = new RequestClasses(value, declared, alternatives));
    }

    /** Adds the form that the request has without some parameters. Each counts as a field for {@link Call#addedFields}. */
    public static Call withoutParameters(Call call, Object request, List<String> parameters) {
        CallIdentity.FormerRequest form = new CallIdentity.FormerRequest(request, List.copyOf(parameters));
        return call.withChangedIdentity(
                identity -> identity.formerRequests = CallIdentity.listWithItemAppended(identity.formerRequests, form));
    }

    /** Returns whether a text is in the key as the caller gave it. */
    public static boolean keyHas(Call call, String text) {
        return (call.identity.sentKey == null ? call.key : call.identity.sentKey).contains(text);
    }

    /** Sets the correlation id unless {@link Call#correlationId} has. */
    public static Call defaultCorrelationId(Call call, String id) {
        return call.identity.correlationId == null ? call.correlationId(id) : call;
    }

    /**
     * Names the message that the call is for, as the record's correlation id. The same message is the same request,
     * however the program reads it by now.
     *
     * @param inKey whether the key names the message too
     * @param repeats tells, after a conflict, whether the message with another id has the same content. It is asked only
     *     while the call keeps the request that it has now
     */
    public static Call source(Call call, String id, boolean inKey, Predicate<String> repeats) {
        String text =
                OperationNames.isShortAndPrintable(id) ? id : Digest.sha256Hex(id.getBytes(StandardCharsets.UTF_8));
        return call.withChangedIdentity(
                identity -> identity.source = new CallIdentity.SourceMessage(text, inKey, identity.request, repeats));
    }

    /**
     * Says that the call is for one of several copies of a message, each with work of its own. The first to come gets
     * the call's key. A later one gets the key of {@code own}, or a {@link Conflict} if that is null.
     */
    public static Call copy(Call call, String name, Call own) {
        return call.withChangedIdentity(identity -> {
            identity.copyName = name;
            identity.copyKey = own;
        });
    }
}
