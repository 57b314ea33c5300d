package treaty.spring;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties {@code treaty.*}. The packages' environment variables, such as {@code TREATY_TOKEN}, set them too.
 *
 * @param coordinatorUrl the coordinator's URL, or that of each node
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
 */
@ConfigurationProperties("treaty")
public record TreatyProperties(List<String> coordinatorUrl, String token, String tokenFile, String caFile, String cert,
        String key, Duration retryTime, @DefaultValue List<String> origins, List<String> dataSources, boolean outside,
        @DefaultValue("barrier") String barrierTable, boolean versionColumnsConfigured) {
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
