package io.github.onced.spring;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.onced.Codec;
import io.github.onced.Jackson3;
import io.github.onced.Onced;
import io.micrometer.core.instrument.binder.MeterBinder;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnWebApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.annotation.Import;
import org.springframework.context.annotation.Role;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;
import org.springframework.web.servlet.HandlerExceptionResolver;
import tools.jackson.databind.json.JsonMapper;

/** Creates the client from the properties under "onced", and makes {@link Once} work. */
@AutoConfiguration
@Import(HealthRegistrar.class)
public class OncedAutoConfiguration {
    @Bean
    @ConditionalOnMissingBean
    Onced onced(Environment environment, BeanFactory beans) {
        Onced.Builder builder = OncedProperties.bindFromEnvironment(environment).toClientBuilder();
        Codec codec = beans.getBeanProvider(Codec.class).getIfAvailable(() -> codecFromMapperBean(beans));
        return (codec == null ? builder : builder.codec(codec)).build();
    }

    private static Codec codecFromMapperBean(BeanFactory beans) {
        boolean jackson3 = ClassUtils.isPresent("tools.jackson.databind.json.JsonMapper", Once.class.getClassLoader());
        Codec codec = jackson3 ? Jackson3Mapper.codecFromBean(beans) : null;
        if (codec != null) {
            return codec;
        }
        ObjectMapper mapper = beans.getBeanProvider(ObjectMapper.class).getIfAvailable();
        return mapper == null ? null : Codec.jackson(mapper);
    }

    /** A class of its own, which is loaded only if Jackson 3 is there. */
    private static final class Jackson3Mapper {
        static Codec codecFromBean(BeanFactory beans) {
            JsonMapper mapper = beans.getBeanProvider(JsonMapper.class).getIfAvailable();
            return mapper == null ? null : Jackson3.codec(mapper);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(MeterBinder.class)
    static class WithMicrometer {
        @Bean
        Metrics oncedMeterBinder(ListableBeanFactory beans) {
            return new Metrics(beans);
        }
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(HandlerExceptionResolver.class)
    @ConditionalOnWebApplication(type = ConditionalOnWebApplication.Type.SERVLET)
    static class WithMvc {
        @Bean
        Problems oncedProblemResolver() {
            return new Problems();
        }
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static ClientCloser oncedClosingLast() {
        return new ClientCloser();
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static OncePostProcessor oncePostProcessor(ConfigurableListableBeanFactory beans) {
        return new OncePostProcessor(beans);
    }

    @Bean
    @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
    static AdviceOrder onceAdviceOrder() {
        return new AdviceOrder();
    }
}
