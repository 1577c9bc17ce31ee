package io.github.onced.spring;

import io.github.onced.Call;
import io.github.onced.Integration;
import jakarta.servlet.http.HttpServletRequest;
import java.util.Collections;
import java.util.List;
import java.util.UUID;
import java.util.function.Predicate;
import java.util.regex.Pattern;
import org.springframework.web.context.request.RequestContextHolder;
import org.springframework.web.context.request.ServletRequestAttributes;

/** Finds the id under which proxies and logs know an HTTP request. It is loaded only in an application with servlets. */
final class RequestIds {
    static final String CORRELATION_HEADER = "X-Correlation-ID";

    private static final List<String> HEADERS = List.of(CORRELATION_HEADER, "X-Request-Id");
    private static final Pattern VALID = Pattern.compile("[ -~]{1,128}");
    private static final String ATTRIBUTE = RequestIds.class.getName();

    private RequestIds() {}

    /** Gives the call the id of the request that this thread serves, if it serves one. */
    static Call withRequestCorrelationId(Call call) {
        if (!(RequestContextHolder.getRequestAttributes() instanceof ServletRequestAttributes attributes)) {
            return call;
        }
        try {
            HttpServletRequest request = attributes.getRequest();
            String id = findOrGenerateId(request, candidate -> !Integration.keyHas(call, candidate));
            request.setAttribute(ATTRIBUTE, id);
            return Integration.defaultCorrelationId(call, id);
        } catch (RuntimeException recycled) { // a thread may have inherited a request that has ended
            return call;
        }
    }

    /** Returns the id that the request's last guarded call has got, or else one that a call would get. */
    static String correlationIdOf(HttpServletRequest request) {
        return findOrGenerateId(request, candidate -> true);
    }

    /** A header that supplies the key must not become the id, which is logged and stays in the record. */
    private static String findOrGenerateId(HttpServletRequest request, Predicate<String> allowed) {
        if (request.getAttribute(ATTRIBUTE) instanceof String known && allowed.test(known)) {
            return known;
        }
        for (String header : HEADERS) {
            List<String> values = Collections.list(request.getHeaders(header));
            if (values.size() == 1 && VALID.matcher(values.get(0)).matches() && allowed.test(values.get(0))) {
                return values.get(0);
            }
        }
        return UUID.randomUUID().toString();
    }
}
