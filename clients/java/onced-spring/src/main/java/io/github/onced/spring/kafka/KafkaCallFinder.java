package io.github.onced.spring.kafka;

import io.github.onced.spring.Once;
import java.io.IOException;
import java.io.InputStream;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.support.AopUtils;
import org.springframework.asm.ClassReader;
import org.springframework.asm.ClassVisitor;
import org.springframework.asm.Handle;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.SpringAsmInfo;
import org.springframework.asm.Type;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * Finds out whether a listener uses {@link KafkaCall} before it has done so: the first record after a start may be
 * unreadable, and must not be skipped. It follows calls through the application's classes, and those of an interface
 * to the objects that the listener holds.
 */
final class KafkaCallFinder {
    private static final String KAFKA_CALL = KafkaCall.class.getName();
    private static final List<String> LIBRARY_PACKAGES = List.of(
            "java.",
            "javax.",
            "jakarta.",
            "jdk.",
            "kotlin.",
            "org.springframework.",
            "org.apache.",
            "org.slf4j.",
            "com.fasterxml.",
            "tools.jackson.");
    private static final int MAX_FIELD_DEPTH = 4;
    private static final int MAX_CLASSES = 1000;

    /** The method is a name with its descriptor. */
    private record CalledMethod(String owner, String method) {}

    private final ClassLoader loader;
    private final Class<?> listenerClass;
    private final Set<Object> referencedObjects = Collections.newSetFromMap(new IdentityHashMap<>());
    private final Set<Class<?>> referencedClasses = new HashSet<>();
    private final Map<Class<?>, Map<String, List<CalledMethod>>> bodies = new HashMap<>();

    KafkaCallFinder(Object listener) {
        listenerClass = ClassUtils.getUserClass(AopUtils.getTargetClass(listener));
        loader = listenerClass.getClassLoader();
        collectReferencedObjects(listener, 0);
    }

    boolean usesKafkaCall(Method method) {
        return reachesKafkaCall(List.of(new CalledMethod(listenerClass.getName(), signatureOf(method))));
    }

    /** For a listener that is an object or a lambda. A lambda has no code of its own, so its host's lambdas count. */
    boolean usesKafkaCall() {
        boolean lambda = listenerClass.isHidden();
        Class<?> type =
                lambda ? loadClassOrNull(listenerClass.getName().replaceFirst("\\$\\$Lambda.*", "")) : listenerClass;
        if (type == null) {
            return false;
        }
        return reachesKafkaCall(Stream.of(ReflectionUtils.getAllDeclaredMethods(type))
                .filter(method -> lambda || method.getName().equals("onMessage"))
                .map(method -> new CalledMethod(type.getName(), signatureOf(method)))
                .toList());
    }

    private void collectReferencedObjects(Object object, int depth) {
        Object target = object == null ? null : AopProxyUtils.getSingletonTarget(object);
        if (target != null) {
            collectReferencedObjects(target, depth);
        } else if (object != null
                && depth <= MAX_FIELD_DEPTH
                && !isLibrary(object.getClass())
                && referencedObjects.add(object)) {
            referencedClasses.add(ClassUtils.getUserClass(object));
            ReflectionUtils.doWithFields(
                    object.getClass(),
                    field -> collectReferencedObjects(field.get(object), depth + 1),
                    KafkaCallFinder::isAccessibleObjectField);
        }
    }

    private static boolean isAccessibleObjectField(Field field) {
        return !Modifier.isStatic(field.getModifiers()) && !field.getType().isPrimitive() && field.trySetAccessible();
    }

    private static boolean isLibrary(Class<?> type) {
        return type.isArray() || LIBRARY_PACKAGES.stream().anyMatch(type.getName()::startsWith);
    }

    private boolean reachesKafkaCall(List<CalledMethod> starts) {
        Deque<CalledMethod> open = new ArrayDeque<>(starts);
        Set<CalledMethod> seen = new HashSet<>(starts);
        while (!open.isEmpty() && bodies.size() < MAX_CLASSES) {
            CalledMethod call = open.remove();
            if (call.owner().equals(KAFKA_CALL)) {
                return true;
            }
            for (Class<?> type : possibleReceiverClasses(call)) {
                List<CalledMethod> body = callsByMethod(type).getOrDefault(call.method(), List.of());
                body.stream().filter(seen::add).forEach(open::add);
            }
        }
        return false;
    }

    /** Returns the classes whose code may run for a call: its owner, held objects of that type, and their supertypes. */
    private Set<Class<?>> possibleReceiverClasses(CalledMethod call) {
        Set<Class<?>> types = new HashSet<>();
        Class<?> owner = loadClassOrNull(call.owner());
        if (owner != null && owner != Object.class) {
            addWithSupertypes(owner, types);
            referencedClasses.stream().filter(owner::isAssignableFrom).forEach(type -> addWithSupertypes(type, types));
        }
        return types;
    }

    private static void addWithSupertypes(Class<?> type, Set<Class<?>> types) {
        if (type != null && !isLibrary(type) && types.add(type)) {
            addWithSupertypes(type.getSuperclass(), types);
            Stream.of(type.getInterfaces()).forEach(iface -> addWithSupertypes(iface, types));
        }
    }

    private Class<?> loadClassOrNull(String name) {
        try {
            return ClassUtils.forName(name, loader);
        } catch (ClassNotFoundException | LinkageError optional) {
            return null;
        }
    }

    private static String signatureOf(Method method) {
        return method.getName() + Type.getMethodDescriptor(method);
    }

    private Map<String, List<CalledMethod>> callsByMethod(Class<?> type) {
        return bodies.computeIfAbsent(type, this::readCallsFromBytecode);
    }

    private Map<String, List<CalledMethod>> readCallsFromBytecode(Class<?> type) {
        Map<String, List<CalledMethod>> methods = new HashMap<>();
        ClassVisitor collector = new ClassVisitor(SpringAsmInfo.ASM_VERSION) {
            @Override
            public MethodVisitor visitMethod(int access, String name, String descriptor, String generic, String[] x) {
                return new CallCollector(methods.computeIfAbsent(name + descriptor, unused -> new ArrayList<>()));
            }
        };
        try (InputStream file = type.getResourceAsStream(ClassUtils.getClassFileName(type))) {
            if (file != null) { // a generated class has none
                new ClassReader(file).accept(collector, ClassReader.SKIP_DEBUG);
            }
            for (Method method : type.getDeclaredMethods()) {
                Once once = AnnotatedElementUtils.findMergedAnnotation(method, Once.class);
                if (once != null && once.key().contains("@kafkaCall.")) {
                    methods.put(signatureOf(method), List.of(new CalledMethod(KAFKA_CALL, "of")));
                }
            }
        } catch (IOException | RuntimeException | LinkageError unreadable) {
            return methods; // the first KafkaCall still shows that the listener is guarded
        }
        return methods;
    }

    private static final class CallCollector extends MethodVisitor {
        private final List<CalledMethod> calls;

        CallCollector(List<CalledMethod> calls) {
            super(SpringAsmInfo.ASM_VERSION);
            this.calls = calls;
        }

        @Override
        public void visitMethodInsn(int opcode, String owner, String name, String descriptor, boolean ofInterface) {
            calls.add(new CalledMethod(owner.replace('/', '.'), name + descriptor));
        }

        @Override
        public void visitInvokeDynamicInsn(String name, String descriptor, Handle bootstrap, Object... arguments) {
            for (Object argument : arguments) {
                if (argument instanceof Handle target) {
                    visitMethodInsn(0, target.getOwner(), target.getName(), target.getDesc(), false);
                }
            }
        }
    }
}
