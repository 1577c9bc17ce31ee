package io.github.onced;

import java.lang.reflect.Type;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Predicate;

/**
 * What a call says about its work, besides the key. {@link Call} changes only a fresh copy, before anybody else sees
 * that.
 */
final class CallIdentity {
    /**
     * A name that tells the work from other work with the same default operation.
     *
     * @param ambiguous whether there is such other work. Only then is the name recorded
     */
    record OperationVariant(String name, boolean ambiguous) {}

    /**
     * The delivered message that a call is for.
     *
     * @param inKey whether the key names the message too, so that no other can have it
     * @param request what the program has made of the message
     * @param hasSameContent tells whether the message with another id has the same content. It may block
     */
    record SourceMessage(String id, boolean inKey, Object request, Predicate<String> hasSameContent) {}

    /**
     * What the request may have been in an earlier version of the program.
     *
     * @param omittedParameters the parameters that a framework has left out of it. It is empty if the application gave the form
     */
    record FormerRequest(Object request, List<String> omittedParameters) {}

    String operation;
    String defaultOperation = "";
    Object request;
    List<String> formerOperations = List.of();
    List<FormerRequest> formerRequests = List.of();
    List<String> addedFields; // null if any field may be new
    List<String> unseenFields = List.of();
    Type declaredType; // of the request, or null
    List<Type> declaredItemTypes; // of a request that is a list, or null
    boolean outsideDatabase;
    List<OperationVariant> variants = List.of();
    RequestClasses classes; // null for those of the request
    SourceMessage source;
    String copyName; // which of several copies of a message this is
    Call copyKey; // has the key if another copy has the call's own
    String sentKey; // null unless the stored key is a digest
    boolean keepSentKey;
    String correlationId;

    CallIdentity copy() {
        CallIdentity next = new CallIdentity();
        next.operation = operation;
        next.defaultOperation = defaultOperation;
        next.request = request;
        next.formerOperations = formerOperations;
        next.formerRequests = formerRequests;
        next.addedFields = addedFields;
        next.unseenFields = unseenFields;
        next.declaredType = declaredType;
        next.declaredItemTypes = declaredItemTypes;
        next.outsideDatabase = outsideDatabase;
        next.variants = variants;
        next.classes = classes;
        next.source = source;
        next.copyName = copyName;
        next.copyKey = copyKey;
        next.sentKey = sentKey;
        next.keepSentKey = keepSentKey;
        next.correlationId = correlationId;
        return next;
    }

    RequestClasses requestClasses() {
        return classes == null ? new RequestClasses(request, null, false) : classes;
    }

    static <T> List<T> listWithItemAppended(List<T> items, T item) {
        List<T> all = new ArrayList<>(items);
        all.add(item);
        return all;
    }
}
