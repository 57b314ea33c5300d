package treaty.spring;

import feign.Capability;
import feign.Client;
import feign.Request;
import feign.Response;
import java.io.IOException;
import java.net.URI;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import treaty.TreatyException;
import treaty.internal.Context;
import treaty.internal.Http;

/**
 * Does for Feign what {@link TreatyInterceptor} does for RestClient. Spring Cloud OpenFeign finds the bean; for a client
 * that you build, pass it to {@code addCapability}.
 */
public final class TreatyCapability implements Capability {
    private final OutgoingCalls calls;

    TreatyCapability(OutgoingCalls calls) {
        this.calls = calls;
    }

    @Override
    public Client enrich(Client client) {
        return (request, options) -> execute(client, request, options);
    }

    private Response execute(Client client, Request plain, Request.Options options) throws IOException {
        OutgoingCalls.Call call = calls.start(Context.current().scope(), plain.httpMethod().name(), plain.url());
        if (call == null) {
            return client.execute(plain, options);
        }
        Map<String, Collection<String>> headers = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
        headers.putAll(plain.headers());
        call.setHeaders((name, value) -> headers.put(name, List.of(value)));
        try {
            return watch(call, follow(call, client, Request.create(plain.httpMethod(), plain.url(), headers, plain.body(),
                    plain.charset(), plain.requestTemplate()), options));
        } catch (Throwable error) {
            call.finish(error);
            throw error;
        }
    }

    private static Response watch(OutgoingCalls.Call call, Response response) throws IOException {
        try {
            if (!call.responded(response.status(), name -> header(response, name)) || response.body() == null) {
                call.ended();
                return response;
            }
        } catch (TreatyException refusal) {
            response.close();
            throw refusal;
        }
        return response.toBuilder().body(call.watch(response.body().asInputStream()), response.body().length()).build();
    }

    private Response follow(OutgoingCalls.Call call, Client client, Request first, Request.Options options)
            throws IOException {
        var direct = new Request.Options(options.connectTimeout(), options.connectTimeoutUnit(), options.readTimeout(),
                options.readTimeoutUnit(), false);
        Request request = first;
        Response response = client.execute(request, direct);
        for (int hops = 0; options.isFollowRedirects() && response.status() / 100 == 3
                && hops < OutgoingCalls.REDIRECTS_MAX; hops++) {
            OutgoingCalls.Redirect redirect = calls.redirect(URI.create(request.url()), request.httpMethod().name(),
                    response.status(), header(response, "Location"));
            if (redirect == null) {
                break;
            }
            Map<String, Collection<String>> headers = new TreeMap<>(request.headers());
            headers.keySet().removeIf(name -> !redirect.keeps(name));
            try (Response hop = response) {
                call.redirected(hop.status(), name -> header(hop, name), request.httpMethod().name(), redirect)
                        .forEach((name, value) -> headers.put(name, List.of(value)));
            }
            request = Request.create(redirect.toGet() ? Request.HttpMethod.GET : request.httpMethod(),
                    redirect.url().toString(), headers, redirect.toGet() ? null : request.body(), request.charset(),
                    request.requestTemplate());
            response = client.execute(request, direct);
        }
        return response;
    }

    private static String header(Response response, String name) {
        return Http.valueOf(name, response.headers().get(name));
    }
}
