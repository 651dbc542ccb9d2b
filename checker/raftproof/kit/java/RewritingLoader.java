import java.io.*;
import java.lang.reflect.Method;
import java.net.*;
import java.util.*;
import java.util.stream.Stream;
import org.objectweb.asm.*;
import org.objectweb.asm.commons.*;

/**
 * Loads the adapter and its library again, with their uses of time, random numbers and thread pools redirected to
 * VirtualJdk and VirtualExecutor. So the library needs no change, and the program needs no Java agent.
 */
final class RewritingLoader extends URLClassLoader implements Opcodes {
    private static final String JDK = "VirtualJdk";
    private static final String FUTURE = "java/util/concurrent/CompletableFuture";
    private static final String EXECUTOR = "Ljava/util/concurrent/Executor;";
    private static final String POOL = "Ljava/util/concurrent/ScheduledExecutorService;";

    /** The classes whose constructors are redirected, each to a subclass with the same constructors. */
    private static final Map<String, String> SUBCLASSES = Map.of(
            "java/util/Random", "VirtualJdk$ServerRandom",
            "java/util/concurrent/ThreadPoolExecutor", "VirtualExecutor",
            "java/util/concurrent/ScheduledThreadPoolExecutor", "VirtualExecutor");

    /** The methods that VirtualJdk replaces, by their owners. */
    private static final Map<String, Set<String>> REPLACED = Map.of(
            "java/lang/System", Set.of("nanoTime", "currentTimeMillis"),
            "java/lang/Math", Set.of("random"),
            "java/lang/Thread", Set.of("start"),
            "java/time/Clock", Set.of("systemUTC", "systemDefaultZone"),
            "java/util/Calendar", Set.of("getInstance"),
            "java/util/Random", Set.of("current"),
            "java/util/concurrent/Future", Set.of("get"),
            "java/util/concurrent/FutureTask", Set.of("get"),
            "java/util/concurrent/ScheduledFuture", Set.of("get"),
            FUTURE, Set.of("get", "join", "orTimeout", "completeOnTimeout", "delayedExecutor"));

    private static final Set<String> REPLACEMENTS = new HashSet<>();

    static {
        for (Method method : VirtualJdk.class.getMethods()) REPLACEMENTS.add(method.getName() + Type.getMethodDescriptor(method));
    }

    private RewritingLoader(URL[] classPath) {
        super(classPath, getPlatformClassLoader());
    }

    /** Unless this is the rewritten program already, starts the rewritten program, and never returns. */
    static void restartProgram() throws Exception {
        if (RewritingLoader.class.getClassLoader().getClass().getName().equals(RewritingLoader.class.getName())) return;
        var urls = new ArrayList<URL>();
        for (var path : System.getProperty("java.class.path").split(File.pathSeparator)) urls.add(new File(path).toURI().toURL());
        var loader = new RewritingLoader(urls.toArray(URL[]::new));
        Thread.currentThread().setContextClassLoader(loader);
        var stack = new Throwable().getStackTrace();
        var main = loader.loadClass(stack[stack.length - 1].getClassName()).getMethod("main", String[].class);
        var arguments = Stream.of(System.getProperty("sun.java.command", "").split(" ")).skip(1).toArray(String[]::new);
        main.setAccessible(true);
        main.invoke(null, (Object) arguments);
        System.exit(0);
    }

    @Override
    protected Class<?> findClass(String name) throws ClassNotFoundException {
        var resource = findResource(name.replace('.', '/') + ".class");
        if (resource == null) throw new ClassNotFoundException(name);
        try (var file = resource.openStream()) {
            var bytes = file.readAllBytes();
            if (!Failures.isRuntime(name) && !name.startsWith("com.google.gson.")) bytes = rewrite(bytes);
            return defineClass(name, bytes, 0, bytes.length);
        } catch (IOException failure) {
            throw new ClassNotFoundException(name, failure);
        }
    }

    private static byte[] rewrite(byte[] original) {
        var writer = new ClassWriter(ClassWriter.COMPUTE_MAXS);
        var redirector = new ClassVisitor(ASM9, writer) {
            @Override
            public MethodVisitor visitMethod(int access, String name, String type, String generic, String[] thrown) {
                return new Redirector(super.visitMethod(access, name, type, generic, thrown));
            }
        };
        // ThreadLocalRandom is final, but Random has all its methods.
        var names = new SimpleRemapper(ASM9, "java/util/concurrent/ThreadLocalRandom", "java/util/Random");
        new ClassReader(original).accept(new ClassRemapper(redirector, names), 0);
        return writer.toByteArray();
    }

    private static final class Redirector extends MethodVisitor {
        /** The objects of redirected classes that await their constructor. A call of `super(...)` has none. */
        private int uninitialized;

        Redirector(MethodVisitor next) {
            super(ASM9, next);
        }

        @Override
        public void visitTypeInsn(int opcode, String type) {
            boolean isRedirected = opcode == NEW && SUBCLASSES.containsKey(type);
            if (isRedirected) uninitialized++;
            if (opcode == NEW && type.equals("java/util/Timer")) callKit("refuseTimer", "()V");
            super.visitTypeInsn(opcode, isRedirected ? SUBCLASSES.get(type) : type);
        }

        @Override
        public void visitMethodInsn(int opcode, String owner, String name, String type, boolean isInterface) {
            var replacement = opcode == INVOKESPECIAL ? null : replacementOf(owner, name, type, opcode == INVOKESTATIC);
            boolean isOfFuture = owner.equals(FUTURE) || owner.equals("java/util/concurrent/CompletionStage");
            if (replacement != null) {
                callKit(name, replacement);
            } else if (name.equals("<init>") && SUBCLASSES.containsKey(owner) && uninitialized > 0) {
                uninitialized--;
                super.visitMethodInsn(opcode, SUBCLASSES.get(owner), name, type, false);
            } else if (owner.equals("java/util/concurrent/Executors") && name.startsWith("new")) {
                replacePool(name.contains("Scheduled"), type);
            } else if (isOfFuture && name.endsWith("Async") && !type.contains(EXECUTOR)) {
                callKit("newExecutor", "()" + POOL);
                super.visitMethodInsn(opcode, owner, name, type.replace(")", EXECUTOR + ")"), isInterface);
            } else if (owner.startsWith("java/time/") && name.equals("now") && type.startsWith("()")) {
                callKit("systemUTC", "()Ljava/time/Clock;");
                super.visitMethodInsn(opcode, owner, name, type.replace("()", "(Ljava/time/Clock;)"), isInterface);
            } else if (owner.equals("java/util/Date") && name.equals("<init>") && type.equals("()V")) {
                callKit("currentTimeMillis", "()J");
                super.visitMethodInsn(opcode, owner, name, "(J)V", false);
            } else {
                super.visitMethodInsn(opcode, owner, name, type, isInterface);
            }
        }

        /** Redirects method references, such as System::nanoTime. */
        @Override
        public void visitInvokeDynamicInsn(String name, String type, Handle bootstrap, Object... arguments) {
            for (int i = 0; i < arguments.length; i++) {
                if (arguments[i] instanceof Handle target && target.getTag() == H_INVOKESTATIC) {
                    var replacement = replacementOf(target.getOwner(), target.getName(), target.getDesc(), true);
                    if (replacement != null) arguments[i] = new Handle(H_INVOKESTATIC, JDK, target.getName(), replacement, false);
                }
            }
            super.visitInvokeDynamicInsn(name, type, bootstrap, arguments);
        }

        /** Replaces a factory method of Executors. Its ThreadFactory matters if an exception can end a thread. */
        private void replacePool(boolean isScheduled, String type) {
            if (!isScheduled && type.contains("ThreadFactory")) {
                callKit("newExecutor", type.substring(0, type.indexOf(')') + 1) + POOL);
                return;
            }
            for (int i = Type.getArgumentCount(type); i > 0; i--) super.visitInsn(POP);
            callKit(isScheduled ? "newScheduledExecutor" : "newExecutor", "()" + POOL);
        }

        private void callKit(String name, String type) {
            super.visitMethodInsn(INVOKESTATIC, JDK, name, type, false);
        }

        /** Returns the descriptor of the method of VirtualJdk that replaces a method, or null. */
        private static String replacementOf(String owner, String name, String type, boolean isStatic) {
            if (!REPLACED.getOrDefault(owner, Set.of()).contains(name)) return null;
            var receiver = name.equals("get") ? "java/util/concurrent/Future" : owner;
            var replacement = isStatic ? type : "(L" + receiver + ";" + type.substring(1);
            return REPLACEMENTS.contains(name + replacement) ? replacement : null;
        }
    }
}
