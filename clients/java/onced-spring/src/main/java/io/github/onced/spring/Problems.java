package io.github.onced.spring;

import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.github.onced.OncedException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.core.Ordered;
import org.springframework.web.servlet.HandlerExceptionResolver;
import org.springframework.web.servlet.ModelAndView;

/** Responds to an error of onced that leaves a controller as the gateway would. It is the last resolver. */
final class Problems implements HandlerExceptionResolver, Ordered {
    private static final Log LOG = LogFactory.getLog(Problems.class);

    @Override
    public int getOrder() {
        return LOWEST_PRECEDENCE;
    }

    @Override
    public ModelAndView resolveException(
            HttpServletRequest request, HttpServletResponse response, Object handler, Exception thrown) {
        // A gateway would take the response for a verdict on its own key, and might release that.
        boolean behindGuard = request.getHeader("Onced-Guard") != null;
        if (behindGuard || response.isCommitted() || !(Futures.unwrapError(thrown) instanceof OncedException error)) {
            return null;
        }
        HttpProblem problem = HttpProblem.fromException(error);
        String correlation = RequestIds.correlationIdOf(request);
        if (problem.status() >= 500) { // the servlet container will not log it
            LOG.error("the request " + correlation + " gets " + problem.status() + " " + problem.code(), error);
        }
        try {
            writeResponse(problem, problemJson(problem, error.key(), correlation), response);
        } catch (IOException gone) {
            LOG.debug("the caller has disconnected", gone);
        }
        return new ModelAndView();
    }

    private static ObjectNode problemJson(HttpProblem problem, String key, String correlation) {
        ObjectNode body = JsonNodeFactory.instance.objectNode();
        body.put("type", "https://onced.dev/problems/" + problem.type());
        body.put("title", problem.title());
        body.put("status", problem.status());
        body.put("detail", problem.detail());
        body.put("code", problem.code());
        body.put("retryable", problem.retryable());
        body.put("safeNewKey", false);
        if (key != null) {
            body.put("key", key);
        }
        if (problem.verdict() != null) {
            body.put("verdict", problem.verdict());
        }
        if (problem.retryable()) {
            body.put("retryAfterMs", problem.retryAfter().toMillis());
        }
        body.put("correlationId", correlation);
        ObjectNode forSdks = body.putObject("error");
        forSdks.put("type", problem.retryable() ? "api_error" : "idempotency_error");
        forSdks.put("code", problem.code());
        forSdks.put("message", problem.detail());
        if (problem.retryable()) {
            forSdks.put("status", String.valueOf(problem.status()));
        }
        return body;
    }

    private static void writeResponse(HttpProblem problem, ObjectNode body, HttpServletResponse response)
            throws IOException {
        response.resetBuffer();
        response.setStatus(problem.status());
        response.setContentType("application/problem+json");
        response.setHeader("Cache-Control", "no-store");
        response.setHeader("Stripe-Should-Retry", String.valueOf(problem.retryable()));
        response.setHeader(
                RequestIds.CORRELATION_HEADER, body.get("correlationId").asText());
        if (problem.retryable()) {
            response.setHeader(
                    "Retry-After", String.valueOf((problem.retryAfter().toMillis() + 999) / 1000));
        }
        try {
            response.getOutputStream().write(body.toString().getBytes(StandardCharsets.UTF_8));
        } catch (IllegalStateException controllerHasTheWriter) {
            response.getWriter().write(body.toString());
        }
    }
}
