package treaty.spring;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.ConstructorBinding;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties {@code treaty.*}. The packages' environment variables, such as {@code TREATY_TOKEN}, set them too.
 * New services give the coordinator's URL as {@code treaty.coordinator-url}, which selects level 0.9.
 *
 * @param server the coordinator's URL, or that of each node; it selects no level
 * @param token an API token
 * @param tokenFile a file with the token, which is read for each request
 * @param caFile the PEM file of the coordinator's CA
 * @param cert the PEM file of the client certificate
 * @param key the PEM file of its key, in PKCS #8
 * @param retryTime how long a request to the coordinator is repeated
 * @param origins the services that receive the xid, such as {@code http://stock:8080}
 * @param dataSources the names of the DataSource beans to hook; all of them by default
 * @param outside whether threads without a context may write
 * @param barrierTable the barrier's table
 * @param versionColumnsConfigured confirms that {@code --version-columns} lists the column of each numeric Version field
 * @param compat the release whose behaviour applies, such as {@code 0.9}
 */
@ConfigurationProperties("treaty")
public record TreatyProperties(List<String> server, String token, String tokenFile, String caFile, String cert,
        String key, Duration retryTime, @DefaultValue List<String> origins, List<String> dataSources, boolean outside,
        @DefaultValue("barrier") String barrierTable, boolean versionColumnsConfigured, String compat) {
    /** Is the constructor that Spring binds. */
    @ConstructorBinding
    public TreatyProperties { }

    /** Leaves {@code compat} at its default. */
    public TreatyProperties(List<String> server, String token, String tokenFile, String caFile, String cert, String key,
            Duration retryTime, List<String> origins, List<String> dataSources, boolean outside, String barrierTable,
            boolean versionColumnsConfigured) {
        this(server, token, tokenFile, caFile, cert, key, retryTime, origins, dataSources, outside, barrierTable,
                versionColumnsConfigured, null);
    }

    /** Spring would take a Path property for a resource, and look for it on the class path. */
    static Path path(String text) {
        return text == null || text.isEmpty() ? null : Path.of(text);
    }

    /** Leaves the token out. */
    @Override
    public String toString() {
        return "TreatyProperties[origins=" + origins + ", dataSources=" + dataSources + "]";
    }
}
