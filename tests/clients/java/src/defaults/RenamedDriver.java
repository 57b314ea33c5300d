package defaults;

import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import javax.sql.DataSource;

/** Loads the package again, beside a pgJDBC in which one internal name is renamed, as a later release might do. */
final class RenamedDriver extends ClassLoader {
    private final String name;

    private RenamedDriver(String name) {
        super(RenamedDriver.class.getClassLoader());
        this.name = name;
    }

    /** Returns a hooked DataSource of that driver. */
    static DataSource hooked(String name, String url) throws ReflectiveOperationException {
        var loader = new RenamedDriver(name);
        Object source = loader.loadClass("org.postgresql.ds.PGSimpleDataSource").getConstructor().newInstance();
        source.getClass().getMethod("setUrl", String.class).invoke(source, url);
        Object hook = loader.loadClass("treaty.jdbc.Hook").getConstructors()[0].newInstance(null, true);
        return (DataSource) hook.getClass().getMethod("wrap", DataSource.class).invoke(hook, source);
    }

    @Override
    protected synchronized Class<?> loadClass(String type, boolean resolve) throws ClassNotFoundException {
        boolean isDriver = type.startsWith("org.postgresql.");
        Class<?> loaded = findLoadedClass(type);
        if (loaded != null || !isDriver && !type.startsWith("treaty.")) {
            return loaded != null ? loaded : super.loadClass(type, resolve);
        }
        try (InputStream file = getResourceAsStream(type.replace('.', '/') + ".class")) {
            if (file == null) {
                throw new ClassNotFoundException(type);
            }
            // A name of the same length keeps the class file valid.
            String code = new String(file.readAllBytes(), StandardCharsets.ISO_8859_1);
            byte[] bytes = (isDriver ? code.replace(name, "x" + name.substring(1)) : code)
                    .getBytes(StandardCharsets.ISO_8859_1);
            return defineClass(type, bytes, 0, bytes.length);
        } catch (IOException e) {
            throw new ClassNotFoundException(type, e);
        }
    }
}
