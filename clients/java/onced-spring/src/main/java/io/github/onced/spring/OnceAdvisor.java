package io.github.onced.spring;

import io.github.onced.Call;
import io.github.onced.Integration;
import io.github.onced.Onced;
import io.github.onced.OncedException;
import io.github.onced.ResultType;
import io.github.onced.Tx;
import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.lang.reflect.TypeVariable;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Future;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.aopalliance.aop.Advice;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.Advisor;
import org.springframework.aop.Pointcut;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.support.AopUtils;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.StaticMethodMatcherPointcut;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.GenericTypeResolver;
import org.springframework.core.KotlinDetector;
import org.springframework.core.ResolvableType;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.util.ClassUtils;
import org.springframework.util.function.SingletonSupplier;

/** Guards one {@link Once} method of a class. */
final class OnceAdvisor extends StaticMethodMatcherPointcut implements PointcutAdvisor, MethodInterceptor {
    static final boolean HAS_TRANSACTIONS = isClassPresent("org.springframework.transaction.TransactionManager");
    private static final boolean HAS_SERVLETS = isClassPresent("jakarta.servlet.http.HttpServletRequest")
            && isClassPresent("org.springframework.web.context.request.RequestContextHolder");

    final String bean;
    final Method method;
    final Class<?> type;
    final Advisor entryGate = new DefaultPointcutAdvisor(this, Entry.GATE);
    final RepeatingAdvice repeats;
    private final String name;
    private final GuardedBeans guardedBeans;
    private final UncommittedWrites uncommittedWrites;
    private final Verdicts verdicts;
    private final ResultType<Object> result;
    private final CallTemplate callTemplate;
    private final Supplier<Onced> onced;
    private final Supplier<Tx> tx; // null without tx = true

    OnceAdvisor(
            ConfigurableListableBeanFactory beans,
            GuardedBeans guardedBeans,
            String bean,
            Class<?> type,
            Method method,
            Once once) {
        this.guardedBeans = guardedBeans;
        this.bean = bean;
        name = describeMethod(method);
        repeats = new RepeatingAdvice(name);
        uncommittedWrites = new UncommittedWrites(name);
        this.method = method;
        this.type = type;

        try {
            AdviceChain.requireInterceptorIndexAccess();
            result = ResultType.ofType(resolveAndCheckResultType());
            callTemplate = new CallTemplate(beans, type, method, once);
            verdicts = new Verdicts(once);
        } catch (RuntimeException e) {
            throw newMisuseError(method, e);
        }

        if (isBeforeCommitEventListener() && !once.outsideDatabase() && !methodOrClassHasAnnotation("Async")) {
            throw newMisuseError(
                    method, "in the phase BEFORE_COMMIT the transaction can still roll back: use AFTER_COMMIT");
        }
        if (once.tx() && once.outsideDatabase()) {
            throw newMisuseError(method, "tx = true is for effects in the database, and outsideDatabase for others");
        }
        if (once.tx() && !isClassPresent("org.springframework.jdbc.datasource.ConnectionHolder")) {
            throw newMisuseError(method, "tx = true needs spring-jdbc, which the starters for JDBC and JPA have");
        }
        if (once.tx() && isFuture(method.getReturnType()) && !methodOrClassHasAnnotation("Async")) {
            throw newMisuseError(
                    method, "with tx = true, the work of a returned future would be outside the transaction");
        }

        onced = SingletonSupplier.of(() -> beans.getBean(Onced.class));
        tx = once.tx()
                ? SingletonSupplier.of(
                        () -> Tx.of(onced.get(), SpringDatabase.fromTransactionalAnnotation(beans, type, method)))
                : null;
    }

    private Type resolveAndCheckResultType() {
        if (KotlinDetector.isSuspendingFunction(method)) {
            throw new IllegalArgumentException("a suspending function returns before its work is done");
        }
        if (KotlinResult.isReturnedBy(method)) {
            throw new IllegalArgumentException(
                    "a failed kotlin.Result would be replayed as a success:"
                            + " return the value and name the exception in failedFor, or return a sealed class with @JsonTypeInfo");
        }
        if (hasUnresolvedTypeVariable(ResolvableType.forMethodReturnType(method, type))) {
            throw new IllegalArgumentException("a replay cannot know what " + method.getGenericReturnType() + " is");
        }
        Type resolved = GenericTypeResolver.resolveType(method.getGenericReturnType(), type);
        ResultType.check(resolved);
        return resolved;
    }

    /** Returns whether the type has a variable that the bean's class does not fix. */
    private boolean hasUnresolvedTypeVariable(ResolvableType declared) {
        if (declared.getType() instanceof TypeVariable<?> variable) {
            return GenericTypeResolver.resolveType(variable, type).equals(variable)
                    || variable.getGenericDeclaration() instanceof Method;
        }
        return declared.getType() instanceof ParameterizedType
                && Arrays.stream(declared.getGenerics()).anyMatch(this::hasUnresolvedTypeVariable);
    }

    private static boolean isFuture(Class<?> type) {
        return Future.class.isAssignableFrom(type) || CompletionStage.class.isAssignableFrom(type);
    }

    private static boolean isClassPresent(String className) {
        return ClassUtils.isPresent(className, Once.class.getClassLoader());
    }

    private boolean isBeforeCommitEventListener() {
        MergedAnnotation<?> listener = MergedAnnotations.from(method, SearchStrategy.TYPE_HIERARCHY)
                .get("org.springframework.transaction.event.TransactionalEventListener");
        return listener.isPresent()
                && listener.getValue("phase").orElseThrow().toString().equals("BEFORE_COMMIT");
    }

    /** Returns the default operation as it is recorded without a variant, or null if the method names its own. */
    String defaultOperationOrNull() {
        return callTemplate.recordedOperation;
    }

    /** Returns the expression of the key, or null if that may give a whole Call, which has no default operation. */
    private boolean methodOrClassHasAnnotation(String simpleName) {
        return Stream.of(method, type)
                .flatMap(element -> MergedAnnotations.from(element, SearchStrategy.TYPE_HIERARCHY).stream())
                .anyMatch(annotation -> annotation.getType().getSimpleName().equals(simpleName));
    }

    /** Returns whether other advice applies to this method too, be it called on the class or on an interface. */
    boolean isMatchedBy(Pointcut pointcut) {
        return pointcut.getClassFilter().matches(type)
                && Stream.concat(
                                Stream.of(method),
                                ClassUtils.getAllInterfacesForClassAsSet(type).stream()
                                        .flatMap(iface -> Arrays.stream(iface.getMethods()))
                                        .filter(m -> matches(m, type)))
                        .anyMatch(called -> pointcut.getMethodMatcher().matches(called, type));
    }

    /** Finds the client and the transaction manager, which do not exist yet when the proxy is made. */
    void resolveClientOrTxEagerly() {
        try {
            (tx == null ? onced : tx).get();
        } catch (RuntimeException e) {
            throw newMisuseError(method, e);
        }
    }

    @Override
    public Object invoke(MethodInvocation invocation) throws Throwable {
        MethodInvocation rest = AdviceChain.cloneInvocationAndStepBack(invocation);
        Runnable resume = Integration.suspendFinishedTransaction();
        try {
            return invokeGuarded(rest);
        } finally {
            resume.run();
        }
    }

    private Object invokeGuarded(MethodInvocation invocation) throws Throwable {
        Call described = callTemplate.buildCallFromArguments(
                invocation.getArguments(), guardedBeans.cachedOperationVariantAdder(this));
        Call call = HAS_SERVLETS ? RequestIds.withRequestCorrelationId(described) : described;
        boolean mayWriteRows = tx == null && !Integration.isOutsideDatabase(call);
        if (HAS_TRANSACTIONS && tx != null) {
            OpenTransaction.rejectIfActive(name);
        } else if (HAS_TRANSACTIONS && mayWriteRows) {
            OpenTransaction.rejectIfReadOnly(name);
        }
        Object[] arguments = mayWriteRows ? invocation.getArguments() : new Object[0];
        uncommittedWrites.rejectIfSeenBefore(arguments);

        Entry entry = new Entry(name, verdicts, tx != null, repeats);
        try {
            return tx == null
                    ? onced.get().once(call, result, attempt -> {
                        Object value = entry.runAdviceAndMethod(invocation);
                        uncommittedWrites.rejectIfLeftOn(arguments);
                        return value;
                    })
                    : tx.get().once(call, result, connection -> entry.runAdviceAndMethod(invocation));
        } catch (OncedException e) {
            Throwable callerError = entry.exceptionForCaller(e);
            if (callerError != e && entry.hasMethodReturned() && isFuture(method.getReturnType())) {
                return CompletableFuture.failedFuture(callerError); // as the method has reported it
            }
            throw callerError;
        }
    }

    @Override
    public boolean matches(Method called, Class<?> targetClass) {
        return AopUtils.getMostSpecificMethod(called, type).equals(method);
    }

    @Override
    public Pointcut getPointcut() {
        return this;
    }

    @Override
    public Advice getAdvice() {
        return this;
    }

    static String describeMethod(Method method) {
        return "@Once on " + ClassUtils.getQualifiedMethodName(method);
    }

    static IllegalStateException newMisuseError(Method method, String why) {
        return new IllegalStateException(describeMethod(method) + ": " + why);
    }

    private static IllegalStateException newMisuseError(Method method, RuntimeException cause) {
        return new IllegalStateException(describeMethod(method) + ": " + cause.getMessage(), cause);
    }
}
