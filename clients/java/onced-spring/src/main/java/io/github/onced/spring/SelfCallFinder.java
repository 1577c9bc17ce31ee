package io.github.onced.spring;

import io.github.onced.spring.MethodBytecode.Member;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.asm.ClassReader;
import org.springframework.asm.ClassVisitor;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.SpringAsmInfo;
import org.springframework.asm.Type;
import org.springframework.util.ClassUtils;

/**
 * Finds the calls that a bean makes on {@code this}, which go round its proxy. It follows {@code this} into inner
 * classes, and into the methods and objects that it is passed to. It reports only certain calls: those in a method that
 * has no other object of the bean's class, such as the injected proxy.
 */
final class SelfCallFinder {
    private final ClassLoader loader;
    private final Set<String> beanTypes; // the descriptors of the bean's class and its supertypes
    private final Set<String> guardedMethods; // names with descriptors
    private final Map<String, List<MethodBytecode>> bodies = new HashMap<>(); // by the internal name of the class
    private final Set<String> innerClasses = new HashSet<>(); // the nested classes that are not static

    // Where the bean's this is known to get to.
    private final Set<String> classesHoldingThis = new LinkedHashSet<>(); // classes
    private final Set<Member> fieldsHoldingThis = new HashSet<>();
    private final Set<MethodBytecode> methodsReceivingThis = new LinkedHashSet<>(); // as an argument

    private SelfCallFinder(List<Class<?>> classes, Predicate<Method> guarded) {
        loader = classes.get(0).getClassLoader();
        beanTypes = classes.stream().map(Type::getDescriptor).collect(Collectors.toSet());
        guardedMethods = classes.stream()
                .flatMap(type ->
                        Stream.concat(Arrays.stream(type.getDeclaredMethods()), Arrays.stream(type.getMethods())))
                .filter(guarded)
                .map(method -> method.getName() + Type.getMethodDescriptor(method))
                .collect(Collectors.toSet());
        classes.forEach(type -> classesHoldingThis.add(Type.getInternalName(type)));
    }

    /** Returns a method that calls a guarded one on the bean's own object. */
    static Optional<String> findSelfCallerOfGuardedMethod(Class<?> bean, Predicate<Method> guarded) {
        List<Class<?>> classes = Stream.concat(
                        Stream.<Class<?>>iterate(bean, type -> type != null, Class::getSuperclass),
                        ClassUtils.getAllInterfacesForClassAsSet(bean).stream())
                .filter(type -> type.getClassLoader() != null)
                .toList();
        return new SelfCallFinder(classes, guarded)
                .findSelfCallingMethod()
                .map(m -> m.owner().replace('/', '.') + "." + m.name());
    }

    private Optional<Member> findSelfCallingMethod() {
        int known;
        do {
            known = countPlacesHoldingThis();
            List<MethodBytecode> reached = new ArrayList<>(methodsReceivingThis);
            classesHoldingThis.forEach(holder -> methodBodiesOf(holder).stream()
                    .filter(body -> !body.isStatic)
                    .forEach(reached::add));
            for (MethodBytecode body : reached) {
                Set<String> self = typesKnownToBeThis(body);
                for (Member call : body.calls) {
                    if (self.contains(classDescriptorOf(call.owner()))
                            && guardedMethods.contains(call.name() + call.descriptor())) {
                        return Optional.of(body.method);
                    }
                    followThisIntoCall(body, self, call);
                }
            }
        } while (known != countPlacesHoldingThis());
        return Optional.empty();
    }

    private int countPlacesHoldingThis() {
        return classesHoldingThis.size() + fieldsHoldingThis.size() + methodsReceivingThis.size();
    }

    /** Returns the types as which a method has the bean's own object, or none if it may also have another. */
    private Set<String> typesKnownToBeThis(MethodBytecode body) {
        if (body.mayHaveOtherInstance
                || !fieldsHoldingThis.containsAll(body.reads)
                || !(body.beanTypedParameters().isEmpty() || methodsReceivingThis.contains(body))) {
            return Set.of();
        }
        Set<String> types = new HashSet<>(body.beanTypedParameters());
        body.reads.forEach(field -> types.add(field.descriptor()));
        if (!body.isStatic && isBeanType(body.method.owner())) {
            types.add(classDescriptorOf(body.method.owner()));
        }
        return types;
    }

    private void followThisIntoCall(MethodBytecode from, Set<String> self, Member call) {
        boolean creates = call.name().equals("<init>");
        String outer = classDescriptorOf(from.method.owner());
        boolean mayBeInner = creates
                && call.descriptor().startsWith("(" + outer)
                && !from.isStatic
                && classesHoldingThis.contains(from.method.owner())
                && !(from.mayNameOuterInstance && self.isEmpty());
        if (!mayBeInner && (self.isEmpty() || !from.calleeHasBeanTypedParameter(call))) {
            return;
        }

        List<MethodBytecode> siblings = methodBodiesOf(call.owner());
        MethodBytecode to = siblings.stream()
                .filter(body -> body.method.equals(call))
                .findFirst()
                .orElse(null);
        if (to == null || creates && isBeanType(call.owner())) {
            return;
        }

        if (mayBeInner) { // the enclosing object is this, whatever else the creator has
            classesHoldingThis.add(call.owner());
            List<Member> outerFields = to.writes.stream()
                    .filter(field -> field.name().startsWith("this$"))
                    .toList();
            fieldsHoldingThis.addAll(outerFields);
            // javac leaves the field out if only the constructor uses the enclosing object.
            boolean isInner = !outerFields.isEmpty() || innerClasses.contains(call.owner());
            if (isInner
                    && isBeanType(from.method.owner())
                    && to.beanTypedParameters().size() == 1) {
                methodsReceivingThis.add(to);
            }
        }

        if (!to.beanTypedParameters().isEmpty() && self.containsAll(to.beanTypedParameters())) {
            methodsReceivingThis.add(to);
        }
        if (creates
                && methodsReceivingThis.contains(to)
                && !typesKnownToBeThis(to).isEmpty()) {
            classesHoldingThis.add(call.owner());
            to.writes.stream()
                    .filter(field -> siblings.stream()
                            .noneMatch(other -> other.writes.contains(field)
                                    && !other.method.name().equals("<init>")))
                    .forEach(fieldsHoldingThis::add);
        }
    }

    private boolean isBeanType(String className) {
        return beanTypes.contains(classDescriptorOf(className));
    }

    private static String classDescriptorOf(String className) {
        return Type.getObjectType(className).getDescriptor();
    }

    private List<MethodBytecode> methodBodiesOf(String className) {
        return bodies.computeIfAbsent(className, this::readBytecode);
    }

    private List<MethodBytecode> readBytecode(String className) {
        List<MethodBytecode> methods = new ArrayList<>();
        ClassVisitor collector = new ClassVisitor(SpringAsmInfo.ASM_VERSION) {
            @Override
            public void visitInnerClass(String name, String outerName, String innerName, int access) {
                if ((access & Opcodes.ACC_STATIC) == 0) {
                    innerClasses.add(name);
                }
            }

            @Override
            public MethodVisitor visitMethod(
                    int access, String name, String descriptor, String generic, String[] thrown) {
                if ((access & Opcodes.ACC_BRIDGE) != 0) {
                    return null;
                }
                MethodBytecode body = new MethodBytecode(
                        new Member(className, name, descriptor), (access & Opcodes.ACC_STATIC) != 0, beanTypes);
                methods.add(body);
                return body;
            }
        };
        try (InputStream file = loader.getResourceAsStream(className + ".class")) {
            if (file != null) { // a generated class has none
                new ClassReader(file).accept(collector, ClassReader.SKIP_DEBUG);
            }
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        return methods;
    }
}
