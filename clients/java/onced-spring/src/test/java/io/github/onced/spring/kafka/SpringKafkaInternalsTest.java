package io.github.onced.spring.kafka;

import static org.assertj.core.api.Assertions.assertThatCode;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.io.IOException;
import java.io.InputStream;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.asm.ClassReader;
import org.springframework.asm.ClassVisitor;
import org.springframework.asm.ClassWriter;
import org.springframework.asm.FieldVisitor;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.SpringAsmInfo;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.listener.ConcurrentMessageListenerContainer;
import org.springframework.kafka.listener.ContainerProperties;

/** The real Spring Kafka, in which one member has another name. */
class SpringKafkaInternalsTest {
    public static class Install implements Runnable {
        @Override
        public void run() {
            new OncedErrorHandling(null, null)
                    .install(new ConcurrentMessageListenerContainer<>(
                            new DefaultKafkaConsumerFactory<>(Map.of()), new ContainerProperties("topic")));
        }
    }

    @ParameterizedTest
    @ValueSource(
            strings = {
                "containerCustomizer",
                "consumerFactory",
                "errorHandler",
                "handlerMethod",
                "invokerHandlerMethod",
                "delegatingHandler",
                "handlers",
                "handleOne",
                "handleRemaining"
            })
    void aVersionWithoutANeededMemberIsRefusedBeforeAnyConsumerStarts(String member) {
        assertThatThrownBy(() -> installWithout(member))
                .isInstanceOf(IllegalStateException.class)
                .hasMessageContainingAll("this version of Spring Kafka", "." + member + " is gone");
    }

    @Test
    void aVersionWithoutAnUnusedMemberIsAccepted() {
        assertThatCode(() -> installWithout("beanName")).doesNotThrowAnyException();
    }

    private static void installWithout(String member) throws ReflectiveOperationException {
        ((Runnable) new MemberRenamingClassLoader(member)
                        .loadClass(Install.class.getName())
                        .getConstructor()
                        .newInstance())
                .run();
    }

    private static final class MemberRenamingClassLoader extends ClassLoader {
        private final String member;

        MemberRenamingClassLoader(String member) {
            super(SpringKafkaInternalsTest.class.getClassLoader());
            this.member = member;
        }

        @Override
        protected Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
            if (!name.startsWith("org.springframework.kafka.") && !name.startsWith("io.github.onced.spring.kafka.")) {
                return super.loadClass(name, resolve);
            }
            if (findLoadedClass(name) != null) {
                return findLoadedClass(name);
            }
            try (InputStream file = getResourceAsStream(name.replace('.', '/') + ".class")) {
                ClassWriter writer = new ClassWriter(0);
                new ClassReader(file).accept(renamer(writer), 0);
                byte[] bytes = writer.toByteArray();
                return defineClass(name, bytes, 0, bytes.length);
            } catch (IOException e) {
                throw new ClassNotFoundException(name, e);
            }
        }

        private String renamed(String name) {
            return name.equals(member) ? name + "2" : name;
        }

        private ClassVisitor renamer(ClassWriter writer) {
            return new ClassVisitor(SpringAsmInfo.ASM_VERSION, writer) {
                @Override
                public FieldVisitor visitField(int access, String name, String type, String generic, Object value) {
                    return super.visitField(access, renamed(name), type, generic, value);
                }

                @Override
                public MethodVisitor visitMethod(
                        int access, String name, String type, String generic, String[] thrown) {
                    return new MethodVisitor(api, super.visitMethod(access, renamed(name), type, generic, thrown)) {
                        @Override
                        public void visitFieldInsn(int opcode, String owner, String field, String descriptor) {
                            super.visitFieldInsn(opcode, owner, renamed(field), descriptor);
                        }
                    };
                }
            };
        }
    }
}
