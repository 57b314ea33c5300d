package treaty.spring;

import java.net.HttpURLConnection;
import java.util.List;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.expression.Expression;
import org.springframework.expression.spel.standard.SpelExpressionParser;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.ClientHttpRequest;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.InterceptingClientHttpRequestFactory;
import org.springframework.http.client.support.HttpRequestWrapper;
import org.springframework.util.ClassUtils;
import treaty.Treaty;

/**
 * Takes over the redirects of a RestClient's or RestTemplate's call on Spring Boot 3.2 and 3.3, whose request factories
 * have no setting for them. It uses private fields of a single request, in Spring 6.1 only.
 */
final class Spring61Redirects {
    private static final boolean APPLIES = !ClassUtils.hasMethod(HttpRequest.class, "getAttributes");

    /** Expressions call the optional libraries without linking to them. */
    private static final SpelExpressionParser PARSER = new SpelExpressionParser();
    private static final Expression APACHE = PARSER.parseExpression("setAttribute('http.request-config',"
            + " T(org.apache.hc.client5.http.config.RequestConfig).copy(getAttribute('http.request-config')"
            + " ?: T(org.apache.hc.client5.http.config.RequestConfig).DEFAULT).setRedirectsEnabled(false).build())");
    private static final Expression JETTY = PARSER.parseExpression("followRedirects(false)");
    private static final Expression OK_HTTP = PARSER.parseExpression("newBuilder().followRedirects(false).build()");

    private Spring61Redirects() { }

    /** Takes the request that an interceptor got, and replaces the factory that will send it. */
    static void takeOver(HttpRequest request, OutgoingCalls calls) {
        if (!APPLIES || Treaty.xid() == null) {
            return;
        } else if (request instanceof HttpRequestWrapper wrapper) {
            takeOver(wrapper.getRequest(), calls);
            return;
        }
        var fields = new DirectFieldAccessor(request);
        if (!fields.isReadableProperty("requestFactory")) {
            return;
        }
        var usual = (ClientHttpRequestFactory) fields.getPropertyValue("requestFactory");
        ClientHttpRequestFactory direct = (url, method) -> {
            ClientHttpRequest next = usual.createRequest(url, method);
            stopRedirects(next);
            return next;
        };
        var follower = new RestClientPostProcessor.Follower(usual, () -> direct, calls);
        fields.setPropertyValue("requestFactory", (ClientHttpRequestFactory) (url, method) -> {
            ClientHttpRequest first = usual.createRequest(url, method);
            return !stopRedirects(first) ? first
                    : new InterceptingClientHttpRequestFactory((sameUrl, sameMethod) -> first, List.of(follower::follow))
                            .createRequest(url, method);
        });
    }

    /** Returns whether the request would have followed redirects. The JDK's and Reactor's clients follow none. */
    private static boolean stopRedirects(ClientHttpRequest request) {
        var fields = new DirectFieldAccessor(request);
        switch (request.getClass().getSimpleName()) {
            case "BufferingClientHttpRequestWrapper" -> {
                return stopRedirects((ClientHttpRequest) fields.getPropertyValue("request"));
            }
            case "SimpleClientHttpRequest" -> {
                var connection = (HttpURLConnection) fields.getPropertyValue("connection");
                boolean follows = connection.getInstanceFollowRedirects();
                connection.setInstanceFollowRedirects(false);
                return follows;
            }
            case "HttpComponentsClientHttpRequest" -> APACHE.getValue(fields.getPropertyValue("httpContext"));
            case "JettyClientHttpRequest" -> JETTY.getValue(fields.getPropertyValue("request"));
            case "OkHttp3ClientHttpRequest" -> fields.setPropertyValue("client", OK_HTTP.getValue(fields.getPropertyValue("client")));
            default -> {
                return false;
            }
        }
        return true;
    }
}
