import java.lang.reflect.Field;
import java.util.Objects;

/** Access to private fields of a library. */
final class Fields {
    @SuppressWarnings("unchecked")
    static <T> T get(Object owner, String name) {
        try {
            return (T) find(owner.getClass(), name).get(owner);
        } catch (IllegalAccessException failure) {
            throw new IllegalStateException(failure);
        }
    }

    static void set(Object owner, String name, Object value) throws IllegalAccessException {
        find(owner.getClass(), name).set(owner, value);
    }

    static Field find(Class<?> type, String name) {
        try {
            var field = type.getDeclaredField(name);
            field.setAccessible(true);
            return field;
        } catch (NoSuchFieldException missing) {
            return find(Objects.requireNonNull(type.getSuperclass(), name), name);
        }
    }
}
