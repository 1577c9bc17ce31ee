package io.github.onced;

import java.lang.reflect.Method;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.springframework.transaction.NoTransactionException;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Reads the state of this thread's transaction in Spring. It is loaded only if the application has spring-tx. */
final class SpringTransactions {
    private static final Method IS_TEST_TRANSACTION_ACTIVE = findTestTransactionMethod();
    private static final String AFTER_COMMIT =
            "org.springframework.transaction.support.AbstractPlatformTransactionManager.triggerAfterCommit";
    /** What runs the application's code in a transaction that may be a new one. */
    private static final Set<String> SCOPES = Set.of(
            "org.springframework.transaction.interceptor.TransactionAspectSupport.invokeWithinTransaction",
            "org.springframework.transaction.support.TransactionTemplate.execute",
            GuardedRun.class.getName() + ".runWork");

    private SpringTransactions() {}

    /** Names the transaction that could roll back what is written now, or returns null if there is none. */
    static String describeOpen() {
        if (!TransactionSynchronizationManager.isActualTransactionActive()
                || TransactionSynchronizationManager.isCurrentTransactionReadOnly()
                || isFinished()
                || isOnlyThatOfATest()) {
            return null;
        }
        String name = TransactionSynchronizationManager.getCurrentTransactionName();
        return name == null ? "a transaction" : "the transaction of " + name;
    }

    /**
     * Spring still calls a transaction active while it runs the callbacks after its end. In afterCompletion, where
     * a @TransactionalEventListener runs, synchronization is off. Only the stack shows afterCommit.
     */
    private static boolean isFinished() {
        return !TransactionSynchronizationManager.isSynchronizationActive()
                || StackWalker.getInstance()
                        .walk(frames -> frames.map(frame -> frame.getClassName() + "." + frame.getMethodName())
                                .filter(method -> method.equals(AFTER_COMMIT) || SCOPES.contains(method))
                                .findFirst())
                        .filter(AFTER_COMMIT::equals)
                        .isPresent();
    }

    /** A @Transactional method that has joined the test's transaction would begin its own in production. */
    private static boolean isOnlyThatOfATest() {
        try {
            return IS_TEST_TRANSACTION_ACTIVE != null
                    && (Boolean) IS_TEST_TRANSACTION_ACTIVE.invoke(null)
                    && TransactionAspectSupport.currentTransactionStatus().isReadOnly();
        } catch (NoTransactionException noTransactionalMethod) {
            return true;
        } catch (ReflectiveOperationException e) {
            return false;
        }
    }

    /** Takes a finished transaction off the thread, since writes that join it never commit. The result puts it back. */
    static Runnable suspendIfFinished() {
        if (!TransactionSynchronizationManager.isActualTransactionActive() || !isFinished()) {
            return () -> {};
        }

        boolean synchronizing = TransactionSynchronizationManager.isSynchronizationActive();
        List<TransactionSynchronization> callbacks =
                synchronizing ? TransactionSynchronizationManager.getSynchronizations() : List.of();
        Map<Object, Object> resources = new HashMap<>(TransactionSynchronizationManager.getResourceMap());
        String name = TransactionSynchronizationManager.getCurrentTransactionName();
        boolean readOnly = TransactionSynchronizationManager.isCurrentTransactionReadOnly();
        Integer isolation = TransactionSynchronizationManager.getCurrentTransactionIsolationLevel();
        resources.keySet().forEach(TransactionSynchronizationManager::unbindResourceIfPossible);
        TransactionSynchronizationManager.clear();

        return () -> {
            resources.forEach((key, resource) -> {
                TransactionSynchronizationManager.unbindResourceIfPossible(key);
                TransactionSynchronizationManager.bindResource(key, resource);
            });
            if (synchronizing) {
                TransactionSynchronizationManager.initSynchronization();
                callbacks.forEach(TransactionSynchronizationManager::registerSynchronization);
            }
            TransactionSynchronizationManager.setCurrentTransactionName(name);
            TransactionSynchronizationManager.setCurrentTransactionReadOnly(readOnly);
            TransactionSynchronizationManager.setCurrentTransactionIsolationLevel(isolation);
            TransactionSynchronizationManager.setActualTransactionActive(true);
        };
    }

    private static Method findTestTransactionMethod() {
        try {
            return Class.forName("org.springframework.test.context.transaction.TestTransaction")
                    .getMethod("isActive");
        } catch (ReflectiveOperationException | LinkageError absent) {
            return null;
        }
    }
}
