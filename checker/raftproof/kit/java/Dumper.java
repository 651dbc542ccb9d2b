import java.lang.reflect.*;
import java.time.temporal.*;
import java.util.*;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.*;
import java.util.concurrent.locks.*;
import java.util.function.BiFunction;
import java.util.stream.IntStream;

/**
 * Writes all that is reachable from an object as JSON, private fields included.
 *
 * Hash tables are sorted. Two references to a small object look like two equal objects. Static fields do not count. The
 * audit of the hashes tests whether that is enough.
 */
final class Dumper {
    /** Thrown for a value whose state cannot be read. The text names its field. */
    static final class UnreadableException extends RuntimeException {
        UnreadableException(String what, String field) {
            super("cannot read " + what + " in " + field + ": if no step depends on it, add the field to ignoredFields");
        }
    }

    private record Named(String name, Field field) {}

    /** An object with more characters is written only once: each task of a library may refer to its whole server. */
    private static final int LARGE = 1000;

    private final List<String> ignoredFields;
    private final Map<Class<?>, List<Named>> fields = new HashMap<>();
    private final Map<Object, Integer> enclosing = new IdentityHashMap<>();
    private final Map<Object, UUID> large = new IdentityHashMap<>();
    private final StringBuilder out = new StringBuilder();
    private BiFunction<String, Object, Object> hashed;

    Dumper(List<String> ignoredFields) {
        this.ignoredFields = ignoredFields;
    }

    /** Returns the dump. `hashed` gets the name and the value of each field, and returns the value to write. */
    String text(Object value, BiFunction<String, Object, Object> hashed) {
        this.hashed = hashed;
        out.setLength(0);
        enclosing.clear();
        large.clear();
        dump(value, "the server");
        return out.toString();
    }

    private void dump(Object value, String where) {
        if (value == null || value instanceof Boolean || value instanceof Integer || value instanceof Long) {
            out.append(value);
        } else if (value instanceof Enum || (isOfTheJdk(value.getClass()) && isPlain(value))) {
            appendText(value.toString());
        } else if (large.containsKey(value)) {
            out.append("\"the large object ").append(large.get(value)).append('"');
        } else if (enclosing.putIfAbsent(value, enclosing.size()) != null) {
            out.append("\"the enclosing object ").append(enclosing.get(value)).append('"');
        } else {
            int start = out.length();
            if (isOfTheJdk(value.getClass())) dumpContent(value, where);
            else dumpFields(value, where);
            if (out.length() - start > LARGE) large.put(value, UUID.nameUUIDFromBytes(out.substring(start).getBytes()));
            enclosing.remove(value);
        }
    }

    private void appendText(String text) {
        out.append('"');
        for (char character : text.toCharArray()) {
            if (character < ' ' || character > '~' || character == '"' || character == '\\') out.append("\\u%04x".formatted((int) character));
            else out.append(character);
        }
        out.append('"');
    }

    private static boolean isPlain(Object value) {
        return value instanceof CharSequence || value instanceof Number || value instanceof Character
                || value instanceof Throwable || value instanceof Class || value instanceof AtomicBoolean
                || value instanceof UUID || value instanceof Temporal || value instanceof TemporalAmount;
    }

    /** Writes an object of the JDK, whose fields cannot be read, or the part that an object inherits from the JDK. */
    private void dumpContent(Object value, String where) {
        if (value instanceof Map<?, ?> map) {
            var pairs = map.entrySet().stream().map(pair -> Arrays.asList(pair.getKey(), pair.getValue())).toList();
            dumpItems(pairs, map instanceof SortedMap || map instanceof LinkedHashMap, where);
        } else if (value instanceof Set<?> set) {
            dumpItems(set, set instanceof SortedSet || set instanceof LinkedHashSet, where);
        } else if (value instanceof Collection<?> items) {
            dumpItems(items, true, where);
        } else if (value instanceof Object[] items) {
            int length = items.length;
            while (length > 0 && items[length - 1] == null) length--; // buffers are mostly empty
            dumpItems(List.of(items.length, Arrays.asList(items).subList(0, length)), true, where);
        } else if (value.getClass().isArray()) {
            var items = IntStream.range(0, Array.getLength(value)).mapToObj(i -> Array.get(value, i));
            dumpItems(items.toList(), true, where);
        } else if (value instanceof Optional<?> optional) {
            dump(optional.orElse(null), where);
        } else if (value instanceof AtomicReference<?> reference) {
            dump(reference.get(), where);
        } else if (value instanceof Future<?> future) {
            dumpItems(outcomeOf(future, where), true, where);
        } else if (value instanceof Lock || value instanceof ReadWriteLock || value.getClass() == Object.class) {
            out.append("null"); // locks are free between two steps
        } else if (isPlain(value)) {
            appendText(value.toString());
        } else {
            throw new UnreadableException("the " + value.getClass().getName(), where);
        }
    }

    private static List<?> outcomeOf(Future<?> future, String where) {
        boolean hasNoCallbacks = future instanceof CompletableFuture<?> stage && stage.getNumberOfDependents() == 0;
        if (!future.isDone() && !hasNoCallbacks) throw new UnreadableException("the callbacks of the future", where);
        try {
            return future.isDone() ? Arrays.asList("done", future.get()) : List.of();
        } catch (Exception failure) {
            return List.of("failed", failure.toString());
        }
    }

    private void dumpItems(Collection<?> items, boolean hasOrder, String where) {
        var texts = new ArrayList<String>();
        for (var item : items) {
            int start = out.length();
            dump(item, where);
            texts.add(out.substring(start));
            out.setLength(start);
        }
        if (!hasOrder) texts.sort(null);
        out.append('[').append(String.join(",", texts)).append(']');
    }

    private void dumpFields(Object value, String where) {
        out.append("{\"class\":\"").append(value.getClass().getName()).append('"');
        Class<?> base = value.getClass();
        while (!isOfTheJdk(base)) base = base.getSuperclass();
        if (base != Object.class && base != Record.class) {
            out.append(",\"inherited\":");
            dumpContent(value, where);
        }
        for (var named : fields.computeIfAbsent(value.getClass(), this::fieldsOf)) {
            out.append(",\"").append(named.name()).append("\":");
            try {
                dump(hashed.apply(named.name(), named.field().get(value)), named.name());
            } catch (IllegalAccessException failure) {
                throw new IllegalStateException(failure);
            }
        }
        out.append('}');
    }

    private List<Named> fieldsOf(Class<?> type) {
        var found = new ArrayList<Named>();
        for (; !isOfTheJdk(type) && type != Server.class && type != Cluster.class; type = type.getSuperclass()) {
            for (var field : type.getDeclaredFields()) {
                var name = type.getSimpleName() + "." + field.getName();
                if (Modifier.isStatic(field.getModifiers()) || ignoredFields.contains(name)) continue;
                field.setAccessible(true);
                found.add(new Named(name, field));
            }
        }
        return found;
    }

    private static boolean isOfTheJdk(Class<?> type) {
        return type.isArray() || type.getModule().isNamed();
    }
}
