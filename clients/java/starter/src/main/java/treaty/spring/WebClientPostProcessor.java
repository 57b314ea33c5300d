package treaty.spring;

import java.io.IOException;
import java.net.URI;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CancellationException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import java.util.function.Supplier;
import org.reactivestreams.Publisher;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.core.io.buffer.DataBuffer;
import org.springframework.core.io.buffer.DataBufferUtils;
import org.springframework.http.HttpMethod;
import org.springframework.http.client.reactive.ClientHttpConnector;
import org.springframework.http.client.reactive.ClientHttpRequest;
import org.springframework.http.client.reactive.ClientHttpResponse;
import org.springframework.web.reactive.function.client.ClientRequest;
import org.springframework.web.reactive.function.client.ClientResponse;
import org.springframework.web.reactive.function.client.ExchangeFilterFunction;
import org.springframework.web.reactive.function.client.ExchangeFunction;
import org.springframework.web.reactive.function.client.WebClient;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Hooks;
import reactor.core.publisher.Mono;
import reactor.core.publisher.SignalType;
import treaty.TreatyException;
import treaty.internal.Context;
import treaty.internal.Http;
import treaty.internal.Scope;
import treaty.spring.internal.Proxies;

/**
 * Does for WebClient what {@link RestClientPostProcessor} does for RestClient. A call belongs to the transaction of the
 * thread that subscribes to its pipeline, as with {@code block()}.
 */
final class WebClientPostProcessor implements BeanPostProcessor {
    private final OutgoingCalls calls;

    WebClientPostProcessor(OutgoingCalls calls) {
        this.calls = calls;
        Hooks.onLastOperator("treaty", WebClientPostProcessor::withScope);
    }

    /** Puts the scope into Reactor's context, because a retry or a chained call starts on another thread. */
    private static Publisher<Object> withScope(Publisher<Object> pipeline) {
        Scope scope = Context.current().scope();
        if (scope == Scope.UNBOUND) {
            return pipeline;
        }
        Function<reactor.util.context.Context, reactor.util.context.Context> put =
                context -> context.hasKey(Scope.class) ? context : context.put(Scope.class, scope);
        return pipeline instanceof Mono<Object> mono ? mono.contextWrite(put)
                : pipeline instanceof Flux<Object> flux ? flux.contextWrite(put) : pipeline;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof WebClient.Builder builder) {
            return builder.filters(this::addOnce);
        } else if (bean instanceof WebClient client) {
            return client.mutate().filters(this::addOnce).build();
        } else if (name.equals("clientHttpConnectorBuilder") && calls.hasOrigins()) {
            return Proxies.takeOverRedirects(bean, ClientHttpConnector.class,
                    (usual, direct) -> new Follower(usual, direct, calls));
        } else if (name.equals("webClientHttpConnector") && calls.hasOrigins() // Spring Boot's own, before 3.5
                && bean.getClass().getSimpleName().equals("HttpComponentsClientHttpConnector")) {
            throw new IllegalStateException("WebClient's HttpComponentsClientHttpConnector would send the xid along a"
                    + " redirect; add reactor-netty-http, define a ClientHttpConnector that follows none, or use Spring Boot 3.5");
        }
        return bean;
    }

    /** It comes first, so that it sees a service's name before a load balancer replaces that. */
    private void addOnce(List<ExchangeFilterFunction> filters) {
        if (filters.stream().noneMatch(Filter.class::isInstance)) {
            filters.add(0, new Filter(calls));
        }
    }

    private record Filter(OutgoingCalls calls) implements ExchangeFilterFunction {
        @Override
        public Mono<ClientResponse> filter(ClientRequest request, ExchangeFunction next) {
            return Mono.deferContextual(context -> {
                Scope scope = context.getOrDefault(Scope.class, Context.current().scope());
                OutgoingCalls.Call call = calls.start(scope, request.method().name(), request.url().toString());
                return call != null ? exchange(call, request, next) // the attribute is for UnlistedNames
                        : next.exchange(ClientRequest.from(request).attribute(Scope.class.getName(), scope).build());
            });
        }

        private static Mono<ClientResponse> exchange(OutgoingCalls.Call call, ClientRequest plain, ExchangeFunction next) {
            ClientRequest request = ClientRequest.from(plain).headers(headers -> call.setHeaders(headers::set)).build();
            var responded = new AtomicBoolean();
            return Mono.defer(() -> next.exchange(request)).flatMap(response -> {
                responded.set(true);
                try {
                    return Mono.just(call.responded(response.statusCode().value(),
                            name -> Http.valueOf(name, response.headers().header(name)))
                            ? response.mutate().body((Flux<DataBuffer> body) -> watch(call, body)).build() : response);
                } catch (TreatyException refusal) {
                    call.finish(refusal);
                    return response.releaseBody().onErrorComplete().then(Mono.<ClientResponse>error(refusal));
                }
            }).doOnError(call::finish).doOnCancel(() -> {
                if (!responded.get()) {
                    call.finish(new CancellationException("a call to a service was cancelled"));
                }
            }).contextWrite(context -> context.put(OutgoingCalls.Call.class, call));
        }

        /** Reads on after a cancel, as by {@code bodyToMono(Void.class)}, because the callee may write until the end. */
        private static Flux<DataBuffer> watch(OutgoingCalls.Call call, Flux<DataBuffer> body) {
            if (!call.drains()) {
                return body.doOnComplete(call::ended);
            }
            var unread = new AtomicLong();
            Flux<DataBuffer> shared = body.<DataBuffer>handle((buffer, sink) -> {
                if (unread.get() < OutgoingCalls.UNREAD_MAX) {
                    sink.next(buffer);
                } else {
                    DataBufferUtils.release(buffer);
                    sink.error(new IOException("it was cancelled with over 16 MiB unread"));
                }
            }).doOnError(call::cut).doOnComplete(call::ended).publish(1).autoConnect();
            var taken = new AtomicBoolean();
            return Flux.defer(() -> taken.getAndSet(true)
                    ? Flux.error(new IllegalStateException("the body of a response can be read only once"))
                    : shared.doFinally(signal -> {
                        if (signal == SignalType.CANCEL) {
                            shared.doOnNext(buffer -> unread.addAndGet(buffer.readableByteCount())).onErrorComplete()
                                    .subscribe(DataBufferUtils.releaseConsumer());
                        }
                    }));
        }
    }

    /** Uses a connector that follows no redirects for the calls that carry an xid, and follows them itself. */
    private record Follower(ClientHttpConnector usual, Supplier<ClientHttpConnector> direct, OutgoingCalls calls)
            implements ClientHttpConnector {
        @Override
        public Mono<ClientHttpResponse> connect(HttpMethod method, URI url,
                Function<? super ClientHttpRequest, Mono<Void>> writer) {
            return Mono.deferContextual(context -> context.hasKey(OutgoingCalls.Call.class)
                    ? follow(context.get(OutgoingCalls.Call.class), method, url, writer, 0)
                    : usual.connect(method, url, writer));
        }

        private Mono<ClientHttpResponse> follow(OutgoingCalls.Call call, HttpMethod method, URI url,
                Function<? super ClientHttpRequest, Mono<Void>> writer, int hops) {
            var sent = new AtomicReference<ClientHttpRequest>();
            return direct.get().connect(method, url, request -> {
                sent.set(request);
                return writer.apply(request);
            }).flatMap(response -> {
                OutgoingCalls.Redirect redirect = hops == OutgoingCalls.REDIRECTS_MAX ? null : calls.redirect(url,
                        method.name(), response.getStatusCode().value(), response.getHeaders().getFirst("Location"));
                if (redirect == null) {
                    return Mono.just(response);
                }
                // A method reference would name the declaring class, which only Spring 7 has.
                return response.getBody().doOnNext(buffer -> DataBufferUtils.release(buffer)).then(Mono.defer(() -> {
                    Map<String, String> added = call.redirected(response.getStatusCode().value(),
                            name -> TreatyInterceptor.header(response.getHeaders(), name), method.name(), redirect);
                    return follow(call, redirect.toGet() ? HttpMethod.GET : method, redirect.url(), next -> {
                        next.beforeCommit(() -> Mono.fromRunnable(() -> replaceHeaders(next, sent.get(), redirect, added)));
                        return redirect.toGet() ? next.setComplete() : writer.apply(next);
                    }, hops + 1);
                }));
            });
        }

        private static void replaceHeaders(ClientHttpRequest next, ClientHttpRequest sent,
                OutgoingCalls.Redirect redirect, Map<String, String> added) {
            Map<String, List<String>> kept = new LinkedHashMap<>();
            sent.getHeaders().forEach(kept::put);
            kept.keySet().removeIf(name -> !redirect.keeps(name));
            added.forEach((name, value) -> kept.put(name, List.of(value)));
            next.getHeaders().clear();
            kept.forEach((name, values) -> values.forEach(value -> next.getHeaders().add(name, value)));
            next.getCookies().clear();
            if (redirect.sameOrigin()) {
                next.getCookies().addAll(sent.getCookies());
            }
        }
    }
}
