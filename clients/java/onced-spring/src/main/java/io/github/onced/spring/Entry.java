package io.github.onced.spring;

import io.github.onced.Failed;
import io.github.onced.NotStarted;
import io.github.onced.OncedException;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.concurrent.CompletableFuture;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;

/**
 * Watches the entry into a {@link Once} method under one claim. Advice between the claim and the method may call it
 * again, call it in another thread, or fail before it. So what happened is known only at the method itself.
 */
final class Entry {
    private static final String ATTRIBUTE = Entry.class.getName();

    /** The innermost advice. Clones of an invocation share its attributes, in whichever thread they proceed. */
    static final MethodInterceptor GATE = invocation -> {
        Entry entry = (Entry) ((ProxyMethodInvocation) invocation).getUserAttribute(ATTRIBUTE);
        return entry.runMethodOrReuseFirstResult(AdviceChain.cloneInvocationAndStepBack(invocation));
    };

    /** An Error, because advice for retries would wait and try again after an exception. No caller gets it. */
    private static final class Barred extends Error {
        private static final long serialVersionUID = 1L;

        Barred(String name, String why) {
            super(name + ": advice inside the claim " + why);
        }
    }

    private enum MethodState {
        OUTSIDE,
        RUNNING,
        ENDED
    }

    private final String name;
    private final Verdicts verdicts;
    private final boolean tx;
    private final RepeatingAdvice repeats;
    private final long began = Verdicts.currentSequenceNumber();
    private final CompletableFuture<Void> refused = new CompletableFuture<>(); // fails with Barred

    private MethodState state = MethodState.OUTSIDE;
    private Object arguments; // as they were on entry, or null if no advice was expected to repeat it
    private Object value;
    private Throwable thrown;
    private boolean rolledBack;
    private boolean closed;
    private Throwable applicationException; // the exception of the application that the verdict stands for
    private OncedException verdict;

    Entry(String name, Verdicts verdicts, boolean tx, RepeatingAdvice repeats) {
        this.repeats = repeats;
        this.name = name;
        this.verdicts = verdicts;
        this.tx = tx;
    }

    /** Runs the advice and the method, as the work of a guarded call. */
    Object runAdviceAndMethod(MethodInvocation invocation) throws Exception {
        ((ProxyMethodInvocation) invocation).setUserAttribute(ATTRIBUTE, this);
        try {
            Object result = invocation.proceed();
            Futures.awaitUnlessOtherFails(
                    result, refused); // advice that gets an Error in another thread may never complete its future
            if (refused.isDone()) { // a fallback has returned a value in place of the method
                throw Futures.failureOf(refused);
            }
            return result;
        } catch (Throwable e) {
            Throwable meaning = closeAndClassifyError(e);
            if (meaning instanceof Error error) {
                throw error;
            }
            throw meaning instanceof Exception exception ? exception : new UndeclaredThrowableException(meaning);
        }
    }

    private Object runMethodOrReuseFirstResult(MethodInvocation invocation) throws Throwable {
        Object given = repeats.isPresent() ? ArgumentSnapshot.of(invocation.getArguments()) : null;
        synchronized (this) {
            while (state == MethodState.RUNNING && !closed) {
                wait();
            }

            Throwable failure = methodFailure();
            if (state == MethodState.ENDED && failure == null && !rolledBack) {
                if (given == null || !given.equals(arguments)) {
                    repeats.markPresent(); // in case the advice was added to the running application
                    throw signalAndReturnBarredError(
                            "has called the method again with other arguments, and that work was not done. Give the"
                                    + " advice a lower order than transactions and each of its calls a key of its own, or"
                                    + " move its loop into the method");
                }
                repeats.warnOnceOfRepeatedCall();
                return value;
            }

            boolean again = state == MethodState.ENDED && !tx && toFailedOrNotStarted(failure) instanceof NotStarted;
            if (closed || state != MethodState.OUTSIDE && !again) {
                throw signalAndReturnBarredError("may not run the method again, nor after the claim has ended");
            }
            state = MethodState.RUNNING;
            arguments = given;
            rolledBack = false;
        }

        if (OnceAdvisor.HAS_TRANSACTIONS) {
            OpenTransaction.registerRollbackCallback(this::markRolledBack);
        }
        try {
            Object result = invocation.proceed();
            recordMethodOutcome(result, null);
            return result;
        } catch (Throwable e) {
            recordMethodOutcome(null, e);
            throw e;
        }
    }

    private Barred signalAndReturnBarredError(String why) {
        Barred refusal = new Barred(name, why);
        refused.completeExceptionally(refusal);
        return refusal;
    }

    private synchronized void recordMethodOutcome(Object result, Throwable error) {
        state = MethodState.ENDED;
        value = result;
        thrown = error;
        notifyAll();
    }

    private synchronized void markRolledBack() {
        rolledBack = true;
    }

    /** Returns what the method has thrown or its future has failed with, or else null. */
    private Throwable methodFailure() {
        if (state != MethodState.ENDED) {
            return null;
        }
        return thrown != null ? thrown : Futures.failureOf(value);
    }

    /** Lets no thread enter the method any more, and returns what an error of the advice means for the key. */
    private synchronized Throwable closeAndClassifyError(Throwable error) {
        closed = true;
        if (state == MethodState.OUTSIDE) {
            if (isOwnFailedOrNotStarted(error)) {
                return error;
            }
            return verdicts.mapToFailedOrNotStarted(error, began) instanceof NotStarted mapped
                    ? rememberVerdictFor(error, mapped)
                    : new NotStarted("the method was not entered: " + error, error);
        }
        Throwable failure = methodFailure();
        Throwable reported = refused.isDone() && failure != null ? failure : error;
        // An error that does not come from the method, such as that of an open circuit, says nothing about its work.
        if (failure == null || Verdicts.causeChain(reported).noneMatch(cause -> cause == failure)) {
            boolean misleads =
                    reported instanceof Barred || reported instanceof NotStarted && isOwnFailedOrNotStarted(reported);
            return misleads
                    ? new IllegalStateException(name + " was entered before its advice threw " + reported)
                    : reported;
        }
        if (isOwnFailedOrNotStarted(reported)) {
            return reported;
        }
        OncedException mapped = verdicts.mapToFailedOrNotStarted(reported, began);
        return mapped == null ? reported : rememberVerdictFor(reported, mapped);
    }

    private OncedException toFailedOrNotStarted(Throwable failure) {
        return isOwnFailedOrNotStarted(failure)
                ? (OncedException) failure
                : verdicts.mapToFailedOrNotStarted(failure, began);
    }

    /** One with a key comes from a nested call. */
    private static boolean isOwnFailedOrNotStarted(Throwable error) {
        return (error instanceof NotStarted || error instanceof Failed) && ((OncedException) error).key() == null;
    }

    private OncedException rememberVerdictFor(Throwable exception, OncedException mapped) {
        applicationException = exception;
        verdict = mapped;
        return mapped;
    }

    synchronized boolean hasMethodReturned() {
        return state == MethodState.ENDED && thrown == null;
    }

    /** Returns what the caller gets in place of an error of onced: its own exception, once that verdict is recorded. */
    synchronized Throwable exceptionForCaller(OncedException error) {
        if (applicationException == null) {
            return error;
        }
        if (error.getClass() != verdict.getClass() || error instanceof Failed failed && failed.replayed()) {
            error.addSuppressed(applicationException);
            return error;
        }
        Verdicts.rememberForException(applicationException, error);
        return applicationException;
    }
}
