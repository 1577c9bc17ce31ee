package io.github.onced.spring.kafka;

import java.util.ArrayList;
import java.util.List;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.bind.BindHandler;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.handler.NoUnboundElementsBindHandler;
import org.springframework.boot.context.properties.source.UnboundElementsSourceFilter;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;
import org.springframework.kafka.config.AbstractKafkaListenerContainerFactory;
import org.springframework.kafka.config.ContainerCustomizer;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.listener.AbstractMessageListenerContainer;
import org.springframework.kafka.listener.MessageListenerContainer;

/** Installs {@link OncedErrorHandling} in the application's listener containers. */
@AutoConfiguration
@ConditionalOnClass(KafkaListenerEndpointRegistry.class)
public final class OncedKafkaAutoConfiguration {
    OncedKafkaAutoConfiguration() {}

    @Bean
    KafkaCall kafkaCall() {
        return new KafkaCall();
    }

    @Bean
    @ConditionalOnMissingBean
    OncedErrorHandling oncedErrorHandling(Environment environment) {
        return Binder.get(environment)
                .bindOrCreate(
                        "onced.kafka",
                        Bindable.of(OncedErrorHandling.class),
                        new NoUnboundElementsBindHandler(BindHandler.DEFAULT, new UnboundElementsSourceFilter()));
    }

    @Bean
    static ErrorHandlerInstaller oncedErrorHandlingInstaller(ListableBeanFactory beans) {
        return new ErrorHandlerInstaller(beans);
    }

    /**
     * Reaches each container when its factory makes it, which may be long after the start. It reaches those that exist at
     * the start once more, because retry topics and post-processors replace the handler after the factory is done.
     */
    static final class ErrorHandlerInstaller implements BeanPostProcessor, SmartLifecycle {
        private final ListableBeanFactory beans;
        private volatile boolean running;

        ErrorHandlerInstaller(ListableBeanFactory beans) {
            this.beans = beans;
        }

        @Override
        public Object postProcessAfterInitialization(Object bean, String name) {
            if (bean instanceof AbstractKafkaListenerContainerFactory<?, ?, ?> factory) {
                addContainerCustomizer(factory);
            } else if (bean instanceof MessageListenerContainer container) {
                install(container);
            }
            return bean;
        }

        @SuppressWarnings("unchecked")
        private <C extends AbstractMessageListenerContainer<K, V>, K, V> void addContainerCustomizer(
                AbstractKafkaListenerContainerFactory<C, K, V> factory) {
            var existing = (ContainerCustomizer<K, V, C>) SpringKafkaInternals.CUSTOMIZER.readFieldOf(factory);
            factory.setContainerCustomizer(container -> {
                if (existing != null) {
                    existing.configure(container);
                }
                install(container);
            });
        }

        @Override
        public void start() {
            List<MessageListenerContainer> containers =
                    new ArrayList<>(beans.getBeansOfType(MessageListenerContainer.class, false, false)
                            .values());
            beans.getBeansOfType(KafkaListenerEndpointRegistry.class)
                    .values()
                    .forEach(registry -> containers.addAll(registry.getListenerContainers()));
            containers.forEach(this::install);
            running = true;
        }

        private void install(MessageListenerContainer any) {
            if (any instanceof AbstractMessageListenerContainer<?, ?> container && !container.isRunning()) {
                beans.getBean(OncedErrorHandling.class).installForOncedErrors(container);
            }
        }

        @Override
        public void stop() {
            running = false;
        }

        @Override
        public boolean isRunning() {
            return running;
        }

        @Override
        public int getPhase() {
            return Integer.MIN_VALUE; // before any container
        }
    }
}
