package io.github.onced.spring;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.onced.Codec;
import io.github.onced.Onced;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Role;
import org.springframework.core.env.Environment;
import org.springframework.util.ClassUtils;
import tools.jackson.databind.json.JsonMapper;

/** Creates the client from the properties under "onced", and makes {@link Once} work. */
@AutoConfiguration
public class OncedAutoConfiguration {
    @Bean
    @ConditionalOnMissingBean
    Onced onced(Environment environment, BeanFactory beans) {
        Onced.Builder builder = OncedProperties.of(environment).builder();
        Codec codec = beans.getBeanProvider(Codec.class).getIfAvailable(() -> mapperOf(beans));
        return (codec == null ? builder : builder.codec(codec)).build();
    }

    private static Codec mapperOf(BeanFactory beans) {
        boolean jackson3 = ClassUtils.isPresent("tools.jackson.databind.json.JsonMapper", Once.class.getClassLoader());
        Codec codec = jackson3 ? Jackson3.codec(beans) : null;
        if (codec != null) {
            return codec;
        }
        ObjectMapper mapper = beans.getBeanProvider(ObjectMapper.class).getIfAvailable();
        return mapper == null ? null : Codec.jackson(mapper);
    }

    /** A class of its own, which is loaded only if Jackson 3 is there. */
    private static final class Jackson3 {
        static Codec codec(BeanFactory beans) {
            JsonMapper mapper = beans.getBeanProvider(JsonMapper.class).getIfAvailable();
            return mapper == null
                    ? null
                    : Codec.of(
                            mapper::writeValueAsString,
                            (json, type) -> mapper.readValue(json, mapper.constructType(type)));
        }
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
