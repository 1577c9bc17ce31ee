package io.github.onced.spring;

import io.github.onced.Call;
import io.github.onced.Integration;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.function.BiFunction;
import java.util.function.UnaryOperator;
import org.springframework.beans.factory.config.ConfigurableBeanFactory;
import org.springframework.boot.convert.DurationStyle;
import org.springframework.context.expression.BeanFactoryResolver;
import org.springframework.context.expression.MethodBasedEvaluationContext;
import org.springframework.core.DefaultParameterNameDiscoverer;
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
    private static final ParameterNameDiscoverer NAMES = new DefaultParameterNameDiscoverer();

    final String recordedOperation; // null if the method names its own
    private final ConfigurableBeanFactory beans;
    private final Method method;
    private final String defaultOperation;
    private final Set<Class<?>> declared;
    private final List<String> parameters = new ArrayList<>();
    private final SpelExpression key;
    private final SpelExpression request; // null for the arguments
    private final List<UnaryOperator<Call>> options = new ArrayList<>();

    CallTemplate(ConfigurableBeanFactory beans, Class<?> type, Method method, Once once) {
        this.beans = beans;
        this.method = method;
        // With the method's name alone, one bean's handle(event) would be replayed for another's.
        defaultOperation = type.getName() + "." + method.getName();
        recordedOperation = once.operation().isEmpty() ? Integration.recorded(defaultOperation) : null;
        declared = Parameters.classesOf(method, type);
        String[] names = NAMES.getParameterNames(method);
        for (int i = 0; i < method.getParameterCount(); i++) {
            parameters.add(names == null ? "p" + i : names[i]);
        }
        key = parse(once.key());
        request = once.request().isEmpty() ? null : parse(once.request());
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
        if (once.keepSentKey()) {
            options.add(call -> call.keepSentKey(true));
        }
        duration("ttl", once.ttl(), Call::ttl);
        duration("lease", once.lease(), Call::lease);
        duration("waitFor", once.waitFor(), Call::waitFor);
        duration("redriveFor", once.redriveFor(), Call::redriveFor);
        withOptions(Call.key("checked-at-the-start"));
    }

    private SpelExpression parse(String expression) {
        List<String> variables = new ArrayList<>(List.of("#this"));
        String[] names = NAMES.getParameterNames(method);
        for (int i = 0; i < method.getParameterCount(); i++) {
            variables.addAll(List.of("#p" + i, "#a" + i, names == null ? "" : "#" + names[i]));
        }
        SpelExpression parsed = new SpelExpressionParser().parseRaw(expression);
        checkVariables(parsed.getAST(), variables, names == null ? ": compile with -parameters, or use #p0" : "");
        return parsed;
    }

    /** SpEL takes an unknown variable for null. */
    private static void checkVariables(SpelNode node, List<String> variables, String hint) {
        if (node instanceof VariableReference && !variables.contains(node.toStringAST())) {
            throw new IllegalArgumentException(node.toStringAST() + " is not a parameter of the method" + hint);
        }
        for (int i = 0; i < node.getChildCount(); i++) {
            checkVariables(node.getChild(i), variables, hint);
        }
    }

    private void duration(String name, String given, BiFunction<Call, Duration, Call> setter) {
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

    Call callFor(Object[] arguments, UnaryOperator<Call> variants) {
        MethodBasedEvaluationContext context = new MethodBasedEvaluationContext(null, method, arguments, NAMES);
        context.setBeanResolver(new BeanFactoryResolver(beans));
        try {
            Object id = key.getValue(context);
            if (id instanceof Call whole) {
                return withOptions(request == null ? whole : whole.request(request.getValue(context)));
            }
            checkOperands(key.getAST(), new ExpressionState(context));
            Call call = variants.apply(Integration.defaultOperation(keyOf(key.getAST(), id), defaultOperation));
            if (request == null) {
                return withOptions(withArguments(call, Arrays.asList(arguments)));
            }
            Object named = request.getValue(context);
            boolean isArgument = Arrays.stream(arguments).anyMatch(argument -> argument == named);
            return withOptions(Integration.classes(call.request(named), named, isArgument ? declared : null, false));
        } catch (EvaluationException | IllegalArgumentException e) {
            throw new IllegalArgumentException(
                    OnceAdvisor.name(method) + ": " + e.getMessage() + "; nothing was run", e);
        }
    }

    /** The last arguments may be new parameters. Only those can be left out, or the others would change places. */
    private Call withArguments(Call call, List<Object> arguments) {
        Call result = Integration.classes(call.request(arguments), arguments, declared, false);
        Class<?>[] types = method.getParameterTypes();
        for (int last = arguments.size() - 1; last >= 0 && isAbsent(arguments.get(last), types[last]); last--) {
            List<String> lacks = parameters.subList(last, arguments.size());
            result = Integration.withoutParameters(result, arguments.subList(0, last), lacks);
        }
        return result;
    }

    private static boolean isAbsent(Object argument, Class<?> type) {
        if (type.isPrimitive()) {
            return argument.equals(false) || argument instanceof Number number && number.doubleValue() == 0;
        }
        return argument == null || argument.equals(Optional.empty());
    }

    /** Without this, all orders that lack an id would share the key "order:null". */
    private static void checkOperands(SpelNode node, ExpressionState state) {
        for (int i = 0; joins(node) && i < node.getChildCount(); i++) {
            SpelNode operand = node.getChild(i);
            if (joins(operand)) {
                checkOperands(operand, state);
            } else if (!(operand instanceof StringLiteral)) {
                keyOf(operand, Arrays.asList(operand.getValue(state), "rest")); // it may be a prefix, like "pay:"
            }
        }
    }

    private static boolean joins(SpelNode node) {
        return node instanceof OpPlus || node instanceof InlineList;
    }

    private static Call keyOf(SpelNode source, Object id) {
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
