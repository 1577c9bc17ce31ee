package io.github.onced.spring;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import org.springframework.asm.Handle;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.SpringAsmInfo;
import org.springframework.asm.Type;

/** Where the bytecode of one method gets objects of a bean's types from, and what it calls. */
final class MethodBytecode extends MethodVisitor {
    /** A field or a method. The owner is the internal name of a class. */
    record Member(String owner, String name, String descriptor) {
        List<Type> parameters() {
            return Arrays.asList(Type.getArgumentTypes(descriptor));
        }
    }

    final Member method;
    final boolean isStatic;
    final List<Member> reads = new ArrayList<>(); // only fields of the bean's types
    final List<Member> writes = new ArrayList<>();
    final List<Member> calls = new ArrayList<>();
    boolean mayHaveOtherInstance; // from a static field, a result, a cast or new
    boolean mayNameOuterInstance; // it may have other.new Inner()

    private final Set<String> beanTypes;
    private boolean hasCreatedObject;

    /** The bean types are the descriptors of the bean's class and its supertypes. */
    MethodBytecode(Member method, boolean isStatic, Set<String> beanTypes) {
        super(SpringAsmInfo.ASM_VERSION);
        this.method = method;
        this.isStatic = isStatic;
        this.beanTypes = beanTypes;
    }

    private boolean mentionsBeanType(String descriptor) {
        return beanTypes.stream().anyMatch(descriptor::contains);
    }

    /** Returns the descriptors of those parameters that can bring an object of the bean's types. */
    List<String> beanTypedParameters() {
        return method.parameters().stream()
                .map(Type::getDescriptor)
                .filter(this::mentionsBeanType)
                .toList();
    }

    boolean calleeHasBeanTypedParameter(Member call) {
        return call.parameters().stream().map(Type::getDescriptor).anyMatch(beanTypes::contains);
    }

    @Override
    public void visitFieldInsn(int opcode, String owner, String name, String descriptor) {
        if (mentionsBeanType(descriptor)) {
            switch (opcode) {
                case Opcodes.GETFIELD -> reads.add(new Member(owner, name, descriptor));
                case Opcodes.PUTFIELD -> writes.add(new Member(owner, name, descriptor));
                default -> mayHaveOtherInstance = true;
            }
        }
    }

    @Override
    public void visitTypeInsn(int opcode, String type) {
        hasCreatedObject |= opcode == Opcodes.NEW;
        mayHaveOtherInstance |= mentionsBeanType(Type.getObjectType(type).getDescriptor());
    }

    @Override
    public void visitMethodInsn(int opcode, String owner, String name, String descriptor, boolean ofInterface) {
        mayHaveOtherInstance |= mentionsBeanType(Type.getReturnType(descriptor).getDescriptor());
        // The null check of other.new Inner() follows its NEW. The one that begins an inner class's constructor does
        // not.
        mayNameOuterInstance |= hasCreatedObject && name.equals("requireNonNull");
        calls.add(new Member(owner, name, descriptor));
    }

    /** A lambda or a method reference counts as a call, unless its caller gives it the object, as with Payments::charge. */
    @Override
    public void visitInvokeDynamicInsn(String name, String descriptor, Handle bootstrap, Object... arguments) {
        if (arguments.length >= 3 && arguments[1] instanceof Handle target && arguments[2] instanceof Type signature) {
            Type[] captured = Type.getArgumentTypes(descriptor);
            boolean bound = target.getTag() != Opcodes.H_INVOKESTATIC && target.getTag() != Opcodes.H_NEWINVOKESPECIAL;
            if (captured.length > 0
                    && Arrays.stream(signature.getArgumentTypes())
                            .map(Type::getDescriptor)
                            .noneMatch(this::mentionsBeanType)) {
                calls.add(new Member(
                        bound ? captured[0].getInternalName() : target.getOwner(), target.getName(), target.getDesc()));
            }
        }
    }
}
