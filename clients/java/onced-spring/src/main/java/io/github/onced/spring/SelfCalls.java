package io.github.onced.spring;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.asm.ClassReader;
import org.springframework.asm.ClassVisitor;
import org.springframework.asm.Handle;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.SpringAsmInfo;
import org.springframework.asm.Type;
import org.springframework.util.ClassUtils;

/**
 * Finds the calls that a bean makes on {@code this}, which go round its proxy. It reports only certain ones: those in a
 * method that has no other object of the bean's class, such as the injected proxy.
 */
final class SelfCalls extends ClassVisitor {
    private final List<String> family; // the descriptors of the bean's class and its supertypes
    private final Set<String> targets; // names with descriptors
    private final List<String> callers = new ArrayList<>();
    private String reading;

    private SelfCalls(List<Class<?>> classes, Predicate<Method> guarded) {
        super(SpringAsmInfo.ASM_VERSION);
        family = classes.stream().map(Type::getDescriptor).toList();
        targets = classes.stream()
                .flatMap(type ->
                        Stream.concat(Arrays.stream(type.getDeclaredMethods()), Arrays.stream(type.getMethods())))
                .filter(guarded)
                .map(method -> method.getName() + Type.getMethodDescriptor(method))
                .collect(Collectors.toSet());
    }

    /** Returns a method, of the class or inherited, that calls a guarded one on the same object. */
    static Optional<String> caller(Class<?> bean, Predicate<Method> guarded) {
        List<Class<?>> classes = Stream.concat(
                        Stream.<Class<?>>iterate(bean, type -> type != null, Class::getSuperclass),
                        ClassUtils.getAllInterfacesForClassAsSet(bean).stream())
                .filter(type -> type.getClassLoader() != null)
                .toList();
        SelfCalls calls = new SelfCalls(classes, guarded);
        for (Class<?> type : classes) {
            calls.reading = Type.getInternalName(type);
            try (InputStream file = type.getResourceAsStream(ClassUtils.getClassFileName(type))) {
                if (file != null) { // a generated class has none
                    new ClassReader(file).accept(calls, ClassReader.SKIP_DEBUG);
                }
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
        return calls.callers.stream().findFirst();
    }

    @Override
    public MethodVisitor visitMethod(int access, String name, String descriptor, String generic, String[] thrown) {
        if ((access & (Opcodes.ACC_STATIC | Opcodes.ACC_BRIDGE)) != 0) {
            return null;
        }
        return new Body(name, descriptor.substring(0, descriptor.indexOf(')')));
    }

    private final class Body extends MethodVisitor {
        private final String caller;
        private boolean calls;
        private boolean hasAnother;

        Body(String caller, String parameters) {
            super(SpringAsmInfo.ASM_VERSION);
            this.caller = caller;
            gets(parameters);
        }

        private void gets(String descriptor) {
            hasAnother |= family.stream().anyMatch(descriptor::contains);
        }

        private void invokes(String owner, String name, String descriptor) {
            calls |= owner.equals(reading) && targets.contains(name + descriptor);
        }

        @Override
        public void visitFieldInsn(int opcode, String owner, String name, String descriptor) {
            gets(descriptor);
        }

        @Override
        public void visitTypeInsn(int opcode, String type) {
            gets(Type.getObjectType(type).getDescriptor());
        }

        @Override
        public void visitMethodInsn(int opcode, String owner, String name, String descriptor, boolean ofInterface) {
            gets(Type.getReturnType(descriptor).getDescriptor());
            invokes(owner, name, descriptor);
        }

        /** A method reference that captures nothing, such as Payments::charge, gets its object from elsewhere. */
        @Override
        public void visitInvokeDynamicInsn(String name, String descriptor, Handle bootstrap, Object... arguments) {
            for (Object argument : arguments) {
                if (argument instanceof Handle target && descriptor.startsWith("(L" + reading + ";")) {
                    invokes(reading, target.getName(), target.getDesc());
                }
            }
        }

        @Override
        public void visitEnd() {
            if (calls && !hasAnother) {
                callers.add(reading.replace('/', '.') + "." + caller);
            }
        }
    }
}
