package treaty.spring.internal.jpa;

import java.util.Collection;
import java.util.Map;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.type.Type;
import org.springframework.util.ReflectionUtils;

/** A field's value or a collection's element. An attempt may change it in place, if it is an embeddable or JSON. */
record ValueSnapshot(SessionFactoryImplementor factory, Type type, Object original, Object copy) {
    ValueSnapshot(SessionFactoryImplementor factory, Type type, Object original) {
        this(factory, type, original, type.deepCopy(original, factory));
    }

    /** Returns the old value, if possible in the original object, because the block may hold that. */
    Object restore() {
        if (type.isSame(original, copy)) {
            return original;
        }
        Object value = type.deepCopy(copy, factory);
        if (type.isSame(value, copy)) { // false for a class without equals(), which may be unchanged and immutable
            overwrite(original, value);
        }
        return type.isSame(original, copy) ? original : value;
    }

    @SuppressWarnings("unchecked") // the source is a copy of the target
    private static void overwrite(Object target, Object source) {
        if (target instanceof Map<?, ?> map) {
            map.clear();
            ((Map<Object, Object>) map).putAll((Map<?, ?>) source);
        } else if (target instanceof Collection<?> collection) {
            collection.clear();
            ((Collection<Object>) collection).addAll((Collection<?>) source);
        } else if (target.getClass() == source.getClass() && !target.getClass().getModule().isNamed()) {
            ReflectionUtils.shallowCopyFieldState(source, target);
        }
    }
}
