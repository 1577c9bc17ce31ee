package io.github.onced.spring;

import io.github.onced.Call;
import io.github.onced.Integration;
import java.lang.reflect.Method;
import java.lang.reflect.Type;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.function.BiFunction;
import java.util.function.UnaryOperator;
import java.util.stream.IntStream;
import org.springframework.beans.factory.config.ConfigurableBeanFactory;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.context.expression.BeanFactoryResolver;
import org.springframework.context.expression.MethodBasedEvaluationContext;
import org.springframework.core.DefaultParameterNameDiscoverer;
import org.springframework.core.GenericTypeResolver;
import org.springframework.core.ParameterNameDiscoverer;
import org.springframework.expression.EvaluationException;
import org.springframework.expression.spel.ExpressionState;
import org.springframework.expression.spel.SpelNode;
import org.springframework.expression.spel.ast.InlineList;
import org.springframework.expression.spel.ast.OpPlus;
import org.springframework.expression.spel.ast.StringLiteral;
import org.springframework.expression.spel.ast.VariableReference;
import org.springframework.expression.spel.standard.SpelExpression;
import org.springframework.expression.spel.standard.SpelExpressionParser;

/** Makes the {@link Call} of a {@link Once} method from its arguments. */
final class CallTemplate {
    private static final ParameterNameDiscoverer PARAMETER_NAMES = new DefaultParameterNameDiscoverer();

    final String recordedOperation; // null if the method names its own
    private final ConfigurableBeanFactory beans;
    private final Method method;
    private final String defaultOperation;
    private final Set<Class<?>> parameterClasses;
    private final List<String> parameters = new ArrayList<>();
    private final List<Type> parameterTypes = new ArrayList<>();
    private final UnaryOperator<Call> declareTypes;
    private final SpelExpression key;
    private final SpelExpression request; // null for the arguments
    private final List<UnaryOperator<Call>> options = new ArrayList<>();

    CallTemplate(ConfigurableBeanFactory beans, Class<?> type, Method method, Once once) {
        this.beans = beans;
        this.method = method;

        // With the method's name alone, one bean's handle(event) would be replayed for another's.
        defaultOperation = type.getName() + "." + method.getName();
        recordedOperation = once.operation().isEmpty() ? Integration.recorded(defaultOperation) : null;

        parameterClasses = Parameters.classesOf(method, type);
        String[] names = PARAMETER_NAMES.getParameterNames(method);
        for (int i = 0; i < method.getParameterCount(); i++) {
            parameters.add(names == null ? "p" + i : names[i]);
            parameterTypes.add(GenericTypeResolver.resolveType(method.getGenericParameterTypes()[i], type));
        }
        key = parseExpression(once.key());
        request = once.request().isEmpty() ? null : parseExpression(once.request());
        declareTypes = newTypeDeclarer();

        if (!once.operation().isEmpty()) {
            String operation = beans.resolveEmbeddedValue(once.operation());
            options.add(call -> call.operation(operation));
        }
        if (once.formerOperations().length > 0) {
            String[] former = Arrays.stream(once.formerOperations())
                    .map(beans::resolveEmbeddedValue)
                    .toArray(String[]::new);
            options.add(call -> call.formerOperations(former));
        }
        String[] added = once.addedFields();
        if (!List.of(added).contains("*")) {
            options.add(call -> call.addedFields(added));
        }
        String[] unseen = once.unseenFields();
        if (unseen.length > 0) {
            options.add(call -> call.unseenFields(unseen));
        }
        if (once.outsideDatabase()) {
            options.add(Call::outsideDatabase);
        }
        if (once.keepSentKey()) {
            options.add(call -> call.keepSentKey(true));
        }
        addDurationOption("ttl", once.ttl(), Call::ttl);
        addDurationOption("lease", once.lease(), Call::lease);
        addDurationOption("waitFor", once.waitFor(), Call::waitFor);
        addDurationOption("redriveFor", once.redriveFor(), Call::redriveFor);

        withOptions(Call.key("checked-at-the-start"));
    }

    /** A part of the request has a declared type if it is a parameter. */
    private UnaryOperator<Call> newTypeDeclarer() {
        if (request == null) {
            return call -> Integration.declaredItemTypes(call, parameterTypes);
        }
        SpelNode root = request.getAST();
        if (!(root instanceof InlineList)) {
            Type declared = parameterTypeOrNull(root);
            return call -> Integration.declaredType(call, declared);
        }
        List<Type> items = IntStream.range(0, root.getChildCount())
                .mapToObj(i -> parameterTypeOrNull(root.getChild(i)))
                .toList();
        return call -> Integration.declaredItemTypes(call, items);
    }

    private Type parameterTypeOrNull(SpelNode node) {
        for (int i = 0; i < parameters.size(); i++) {
            if (List.of("#" + parameters.get(i), "#p" + i, "#a" + i).contains(node.toStringAST())) {
                return parameterTypes.get(i);
            }
        }
        return null;
    }

    private SpelExpression parseExpression(String expression) {
        List<String> variables = new ArrayList<>(List.of("#this"));
        String[] names = PARAMETER_NAMES.getParameterNames(method);
        for (int i = 0; i < method.getParameterCount(); i++) {
            variables.addAll(List.of("#p" + i, "#a" + i, names == null ? "" : "#" + names[i]));
        }
        SpelExpression parsed = new SpelExpressionParser().parseRaw(expression);
        rejectUnknownVariables(
                parsed.getAST(), variables, names == null ? ": compile with -parameters, or use #p0" : "");
        return parsed;
    }

    /** SpEL takes an unknown variable for null. */
    private static void rejectUnknownVariables(SpelNode node, List<String> variables, String hint) {
        if (node instanceof VariableReference && !variables.contains(node.toStringAST())) {
            throw new IllegalArgumentException(node.toStringAST() + " is not a parameter of the method" + hint);
        }
        for (int i = 0; i < node.getChildCount(); i++) {
            rejectUnknownVariables(node.getChild(i), variables, hint);
        }
    }

    private void addDurationOption(String name, String given, BiFunction<Call, Duration, Call> setter) {
        if (given.isEmpty()) {
            return;
        }
        String text = beans.resolveEmbeddedValue(given).strip();
        if (text.matches("[-+]?\\d*")) { // Spring would take milliseconds
            throw new IllegalArgumentException(name + " needs a unit, as in 30s, and is '" + text + "'");
        }
        Duration duration = DurationStyle.detectAndParse(text);
        options.add(call -> setter.apply(call, duration));
    }

    Call buildCallFromArguments(Object[] arguments, UnaryOperator<Call> variants) {
        MethodBasedEvaluationContext context =
                new MethodBasedEvaluationContext(null, method, arguments, PARAMETER_NAMES);
        context.setBeanResolver(new BeanFactoryResolver(beans));
        try {
            Object id = key.getValue(context);
            if (id instanceof Call whole) {
                return withOptions(
                        request == null ? whole : declareTypes.apply(whole.request(request.getValue(context))));
            }
            rejectMissingKeyParts(key.getAST(), new ExpressionState(context));
            Call call = declareTypes.apply(variants.apply(
                    Integration.defaultOperation(newCallRejectingBlankKey(key.getAST(), id), defaultOperation)));
            if (request == null) {
                return withOptions(withArgumentsAsRequest(call, Arrays.asList(arguments)));
            }
            Object named = request.getValue(context);
            boolean isArgument = Arrays.stream(arguments).anyMatch(argument -> argument == named);
            return withOptions(
                    Integration.classes(call.request(named), named, isArgument ? parameterClasses : null, false));
        } catch (EvaluationException | IllegalArgumentException e) {
            throw new IllegalArgumentException(
                    OnceAdvisor.describeMethod(method) + ": " + e.getMessage() + "; nothing was run", e);
        }
    }

    /** The last arguments may be new parameters. Only those can be left out, or the others would change places. */
    private Call withArgumentsAsRequest(Call call, List<Object> arguments) {
        Call result = Integration.classes(call.request(arguments), arguments, parameterClasses, false);
        Class<?>[] types = method.getParameterTypes();
        for (int last = arguments.size() - 1;
                last >= 0 && isNullZeroFalseOrEmptyOptional(arguments.get(last), types[last]);
                last--) {
            List<String> omitted = parameters.subList(last, arguments.size());
            result = Integration.withoutParameters(result, arguments.subList(0, last), omitted);
        }
        return result;
    }

    private static boolean isNullZeroFalseOrEmptyOptional(Object argument, Class<?> type) {
        if (type.isPrimitive()) {
            return argument.equals(false) || argument instanceof Number number && number.doubleValue() == 0;
        }
        return argument == null || argument.equals(Optional.empty());
    }

    /** Without this, all orders that lack an id would share the key "order:null". */
    private static void rejectMissingKeyParts(SpelNode node, ExpressionState state) {
        for (int i = 0; isConcatenationOrList(node) && i < node.getChildCount(); i++) {
            SpelNode operand = node.getChild(i);
            if (isConcatenationOrList(operand)) {
                rejectMissingKeyParts(operand, state);
            } else if (!(operand instanceof StringLiteral)) {
                newCallRejectingBlankKey(
                        operand, Arrays.asList(operand.getValue(state), "rest")); // it may be a prefix, like "pay:"
            }
        }
    }

    private static boolean isConcatenationOrList(SpelNode node) {
        return node instanceof OpPlus || node instanceof InlineList;
    }

    private static Call newCallRejectingBlankKey(SpelNode source, Object id) {
        Object[] parts = id instanceof List<?> list ? list.toArray() : new Object[] {id};
        for (Object part : parts) {
            if (part == null || part.toString().isBlank()) {
                throw new IllegalArgumentException("the key needs " + source.toStringAST() + ", which gave "
                        + (part == null ? "null" : "blank text"));
            }
        }
        return Call.key(parts);
    }

    private Call withOptions(Call call) {
        for (UnaryOperator<Call> option : options) {
            call = option.apply(call);
        }
        return call;
    }
}
