package io.github.onced.spring;

import io.github.onced.Onced;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.springframework.boot.context.properties.bind.BindHandler;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.handler.NoUnboundElementsBindHandler;
import org.springframework.core.env.Environment;
import org.springframework.core.env.SystemEnvironmentPropertySource;
import org.springframework.util.StringUtils;

/** The properties under "onced". One that is not set is null. */
record OncedProperties(
        List<String> endpoints,
        String namespace,
        String token,
        String tokenFile,
        String caFile,
        String clientCert,
        String lineage,
        Duration budget,
        Duration tryTimeout,
        Duration settleTimeout,
        Boolean discovery,
        Boolean batching,
        Integer maxConnections,
        Boolean inMemory,
        Boolean healthRequired,
        Map<String, String> kafka) {

    /** Refuses an unknown name, except in the environment, which also has the variables of nodes and gateways. */
    static OncedProperties bindFromEnvironment(Environment environment) {
        BindHandler strict = new NoUnboundElementsBindHandler(
                BindHandler.DEFAULT,
                source -> !(source.getUnderlyingSource() instanceof SystemEnvironmentPropertySource));
        return Binder.get(environment).bindOrCreate("onced", Bindable.of(OncedProperties.class), strict);
    }

    Onced.Builder toClientBuilder() {
        Onced.Builder builder = Onced.builder();
        setIfPresent(endpoints == null || endpoints.isEmpty() ? null : endpoints, builder::endpoints);
        setIfPresent(namespace, builder::namespace);
        setIfPresent(textOrNull(token), builder::token);
        setIfPresent(textOrNull(token) == null ? pathOrNull(tokenFile) : null, builder::tokenFile);
        setIfPresent(pathOrNull(caFile), builder::caFile);
        setIfPresent(pathOrNull(clientCert), builder::clientCertificate);
        setIfPresent(textOrNull(lineage), builder::lineage);
        setIfPresent(budget, builder::budget);
        setIfPresent(tryTimeout, builder::tryTimeout);
        setIfPresent(settleTimeout, builder::settleTimeout);
        setIfPresent(discovery, builder::discovery);
        setIfPresent(batching, builder::batching);
        setIfPresent(maxConnections, builder::maxConnections);
        setIfPresent(inMemory, builder::inMemory);
        return builder;
    }

    private static <T> void setIfPresent(T value, Consumer<T> setter) {
        if (value != null) {
            setter.accept(value);
        }
    }

    /** An empty variable counts as unset, as in the other clients. */
    private static String textOrNull(String value) {
        return StringUtils.hasText(value) ? value.strip() : null;
    }

    private static Path pathOrNull(String value) {
        return textOrNull(value) == null ? null : Path.of(textOrNull(value));
    }

    @Override
    public String toString() {
        return "onced.*"; // without the API token
    }
}
