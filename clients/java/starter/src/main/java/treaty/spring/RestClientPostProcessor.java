package treaty.spring;

import java.io.IOException;
import java.net.URI;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.http.HttpMethod;
import org.springframework.http.HttpRequest;
import org.springframework.http.client.ClientHttpRequest;
import org.springframework.http.client.ClientHttpRequestExecution;
import org.springframework.http.client.ClientHttpRequestFactory;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import org.springframework.http.client.ClientHttpResponse;
import org.springframework.http.client.InterceptingClientHttpRequestFactory;
import org.springframework.util.ReflectionUtils;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestTemplate;
import treaty.Treaty;
import treaty.spring.internal.Proxies;

/**
 * Adds the interceptor to RestClients, RestTemplates and their builders, and takes over the redirects of calls that
 * carry an xid. It reaches Spring Boot's own types by reflection, because they have moved in version 4.
 */
final class RestClientPostProcessor implements BeanPostProcessor {
    private final OutgoingCalls calls;
    private final TreatyInterceptor interceptor;

    RestClientPostProcessor(OutgoingCalls calls) {
        this.calls = calls;
        this.interceptor = new TreatyInterceptor(calls);
    }

    @Override
    @SuppressWarnings("removal") // applications still use RestTemplate
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof RestClient.Builder builder) {
            return builder.requestInterceptors(this::addOnce);
        } else if (bean instanceof RestClient client) {
            return client.mutate().requestInterceptors(this::addOnce).build();
        } else if (bean instanceof RestTemplate template) {
            List<ClientHttpRequestInterceptor> all = new ArrayList<>(template.getInterceptors());
            addOnce(all);
            template.setInterceptors(all);
        } else if (bean.getClass().getName().matches("org\\.springframework\\.boot\\..*\\.RestTemplateBuilder")) {
            return ReflectionUtils.invokeMethod(ReflectionUtils.findMethod(bean.getClass(), "additionalInterceptors",
                    Collection.class), bean, List.of(interceptor));
        } else if (name.equals("clientHttpRequestFactoryBuilder") && calls.hasOrigins()) {
            return Proxies.takeOverRedirects(bean, ClientHttpRequestFactory.class,
                    (usual, direct) -> new Follower(usual, direct, calls));
        }
        return bean;
    }

    /** It comes first, so that it sees a service's name before a load balancer replaces that. */
    private void addOnce(List<ClientHttpRequestInterceptor> interceptors) {
        if (interceptors.stream().noneMatch(TreatyInterceptor.class::isInstance)) {
            interceptors.add(0, interceptor);
        }
    }

    /** Uses a client that follows no redirects for the calls that carry an xid, and follows them itself. */
    record Follower(ClientHttpRequestFactory usual, Supplier<ClientHttpRequestFactory> direct,
            OutgoingCalls calls) implements ClientHttpRequestFactory {
        @Override
        public ClientHttpRequest createRequest(URI url, HttpMethod method) throws IOException {
            return (Treaty.xid() != null && calls.isListed(url.toString())
                    ? new InterceptingClientHttpRequestFactory(direct.get(), List.of(this::follow)) : usual)
                    .createRequest(url, method);
        }

        ClientHttpResponse follow(HttpRequest first, byte[] body, ClientHttpRequestExecution execution)
                throws IOException {
            HttpRequest request = first;
            ClientHttpResponse response = execution.execute(request, body);
            for (int hops = 0; hops < OutgoingCalls.REDIRECTS_MAX; hops++) {
                OutgoingCalls.Redirect redirect = calls.redirect(request.getURI(), request.getMethod().name(),
                        response.getStatusCode().value(), response.getHeaders().getFirst("Location"));
                if (redirect == null) {
                    break;
                }
                Map<String, String> added;
                try (ClientHttpResponse hop = response) {
                    added = TreatyInterceptor.SENDING.get() instanceof OutgoingCalls.Call call
                            ? call.redirected(hop.getStatusCode().value(),
                                    name -> TreatyInterceptor.header(hop.getHeaders(), name),
                                    request.getMethod().name(), redirect) : Map.of();
                }
                HttpMethod method = redirect.toGet() ? HttpMethod.GET : request.getMethod();
                ClientHttpRequest next = direct.get().createRequest(redirect.url(), method);
                request.getHeaders().forEach((name, values) -> {
                    if (redirect.keeps(name)) {
                        values.forEach(value -> next.getHeaders().add(name, value));
                    }
                });
                added.forEach(next.getHeaders()::set);
                if (body.length > 0 && !method.equals(HttpMethod.GET)) {
                    next.getBody().write(body);
                }
                request = next;
                response = next.execute();
            }
            return response;
        }
    }
}
