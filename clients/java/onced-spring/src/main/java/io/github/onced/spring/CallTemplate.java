package io.github.onced.spring;

import io.github.onced.Call;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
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
    private static final int LONGEST_OPERATION = 128;

    private final ConfigurableBeanFactory beans;
    private final Method method;
    private final String defaultOperation;
    private final SpelExpression key;
    private final SpelExpression request; // null for the arguments
    private final List<UnaryOperator<Call>> options = new ArrayList<>();

    CallTemplate(ConfigurableBeanFactory beans, Class<?> type, Method method, Once once) {
        this.beans = beans;
        this.method = method;
        defaultOperation = operationOf(type, method);
        key = parse(once.key());
        request = once.request().isEmpty() ? null : parse(once.request());
        if (!once.operation().isEmpty()) {
            String operation = beans.resolveEmbeddedValue(once.operation());
            options.add(call -> call.operation(operation));
        }
        duration("ttl", once.ttl(), Call::ttl);
        duration("lease", once.lease(), Call::lease);
        duration("waitFor", once.waitFor(), Call::waitFor);
        duration("redriveFor", once.redriveFor(), Call::redriveFor);
        withOptions(Call.key("checked-at-the-start"));
    }

    /** With the method's name alone, one bean's handle(event) would be replayed for another's, which would never run. */
    private static String operationOf(Class<?> type, Method method) {
        String name = (type.getName() + "." + method.getName()).replaceAll("[^ -~]", "?");
        return name.substring(Math.max(0, name.length() - LONGEST_OPERATION));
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

    Call callFor(Object[] arguments) {
        MethodBasedEvaluationContext context = new MethodBasedEvaluationContext(null, method, arguments, NAMES);
        context.setBeanResolver(new BeanFactoryResolver(beans));
        try {
            Object id = key.getValue(context);
            Call call;
            if (id instanceof Call whole) {
                call = whole;
            } else {
                checkOperands(key.getAST(), new ExpressionState(context));
                call = keyOf(key.getAST(), id).operation(defaultOperation).request(Arrays.asList(arguments));
            }
            return withOptions(request == null ? call : call.request(request.getValue(context)));
        } catch (EvaluationException | IllegalArgumentException e) {
            throw new IllegalArgumentException(
                    OnceAdvisor.name(method) + ": " + e.getMessage() + "; nothing was run", e);
        }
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
