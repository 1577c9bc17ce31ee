package io.github.onced.spring;

import io.github.onced.test.DevCluster;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.support.GenericApplicationContext;

/** Starts small applications. */
final class TestApps {
    private TestApps() {}

    /** Has these beans, and of the auto-configurations only onced's. */
    static SpringApplicationBuilder builder(String endpoints, Class<?>... beans) {
        return new SpringApplicationBuilder(OncedAutoConfiguration.class)
                .web(WebApplicationType.NONE)
                .registerShutdownHook(false)
                .properties("logging.level.root=off", "spring.main.banner-mode=off", "onced.endpoints=" + endpoints)
                .initializers((GenericApplicationContext context) ->
                        List.of(beans).forEach(bean -> context.registerBean(bean)));
    }

    static SpringApplicationBuilder builder(DevCluster cluster, Class<?>... beans) {
        return builder(String.join(",", cluster.endpoints()), beans);
    }

    /** Returns the command that runs a class in a JVM of its own. */
    static ProcessBuilder javaCommand(String classPath, String... classAndArguments) {
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        List<String> command =
                new ArrayList<>(List.of(java, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classPath));
        command.addAll(List.of(classAndArguments));
        return new ProcessBuilder(command).redirectErrorStream(true);
    }

    /** Returns the status of a key, or "none". */
    static String keyStatus(DevCluster cluster, String key) {
        return cluster.client().get(key).map(record -> record.status()).orElse("none");
    }
}
