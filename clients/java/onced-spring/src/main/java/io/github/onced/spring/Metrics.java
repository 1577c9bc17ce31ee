package io.github.onced.spring;

import io.github.onced.Onced;
import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.binder.MeterBinder;
import org.springframework.beans.factory.ListableBeanFactory;

/** Publishes the counts of each client that is a bean. */
record Metrics(ListableBeanFactory beans) implements MeterBinder {
    @Override
    public void bindTo(MeterRegistry registry) {
        beans.getBeansOfType(Onced.class, false, false).forEach((name, client) -> {
            for (String outcome : client.counts().keySet()) {
                FunctionCounter.builder("onced.calls", client, it -> it.counts().get(outcome))
                        .description("Guarded calls that have ended")
                        .tags("client", name, "outcome", outcome)
                        .register(registry);
            }
            Gauge.builder("onced.unrecorded", client, Onced::unrecorded)
                    .description("Outcomes that wait in memory for the cluster")
                    .tags("client", name)
                    .register(registry);
        });
    }
}
