package treaty.spring;

import jakarta.servlet.DispatcherType;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.lang.reflect.Method;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.web.method.HandlerMethod;
import org.springframework.web.servlet.HandlerInterceptor;
import org.springframework.web.servlet.ModelAndView;
import org.springframework.web.servlet.config.annotation.InterceptorRegistry;
import org.springframework.web.servlet.config.annotation.WebMvcConfigurer;
import org.springframework.web.servlet.handler.MappedInterceptor;
import treaty.Once;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Http;
import treaty.internal.OutsideWrites;
import treaty.internal.Scope;

/** Implements JoinsTransaction. It comes after the application's interceptors, which may authenticate. */
final class JoiningInterceptor implements HandlerInterceptor, WebMvcConfigurer {
    private static final String WRITES_BEFORE = OutsideWrites.class.getName();

    private final ObjectProvider<Once> once;
    private final Set<Method> warned = ConcurrentHashMap.newKeySet();
    private volatile boolean registered;

    JoiningInterceptor(ObjectProvider<Once> once) {
        this.once = once;
    }

    @Override
    public void addInterceptors(InterceptorRegistry registry) {
        registry.addInterceptor(this).order(Ordered.LOWEST_PRECEDENCE);
        registered = true;
    }

    /** An application that extends WebMvcConfigurationSupport ignores configurers, and its routes would never join. */
    MappedInterceptor fallback() {
        return new MappedInterceptor(null, new HandlerInterceptor() {
            @Override
            public boolean preHandle(HttpServletRequest request, HttpServletResponse response, Object handler)
                    throws IOException, ServletException {
                return registered || JoiningInterceptor.this.preHandle(request, response, handler);
            }

            @Override
            public void postHandle(HttpServletRequest request, HttpServletResponse response, Object handler,
                    ModelAndView view) {
                JoiningInterceptor.this.postHandle(request, response, handler, view);
            }
        });
    }

    @Override
    public boolean preHandle(HttpServletRequest request, HttpServletResponse response, Object handler)
            throws IOException, ServletException {
        JoinsTransaction joins = handler instanceof HandlerMethod method ? annotationOf(method) : null;
        if (joins == null) {
            if (!enterUnjoined(request) && handler instanceof HandlerMethod method && Exchange.of(request) != null
                    && request.getDispatcherType() == DispatcherType.REQUEST) {
                if (request.getMethod().equals("GET")) {
                    request.setAttribute(WRITES_BEFORE, OutsideWrites.count());
                } else {
                    warnUnjoined(method);
                }
            }
            return true;
        }
        List<String> xids = Http.XID_HEADERS.stream().flatMap(name -> Collections.list(request.getHeaders(name)).stream())
                .flatMap(list -> List.of(list.split(",", -1)).stream()).map(String::strip).distinct().toList();
        if (xids.isEmpty() && (joins.optional() || !joins.required() && !joins.once())) {
            enterUnjoined(request);
            return true;
        } else if (xids.isEmpty() && request.getHeader(Http.READ_ONLY_HEADER) != null) {
            return refuse(response, "this route needs a global transaction, but a participant's call has no xid; give a"
                    + " route that only reads required = false, and make one that writes a participant too");
        } else if (xids.isEmpty()) {
            return refuse(response,
                    "this route needs a global transaction, but the request has no TX_XID or TX-XID header; the"
                    + " caller must be in one, and list this service's origin (in Spring, treaty.origins)");
        } else if (xids.size() > 1 || !Scope.isXid(xids.get(0))) {
            return refuse(response, "the TX_XID and TX-XID headers must name one xid, as host:port:number");
        } else if (joins.once() && request.getHeader(Exchange.KEY_HEADER) == null) {
            return refuse(response, "this route applies a call once, so it needs the header " + Exchange.KEY_HEADER
                    + ", with the same value in each retry");
        }
        Exchange exchange = Exchange.of(request);
        if (exchange == null) {
            throw new IllegalStateException("@JoinsTransaction needs the filter treatyFilter");
        }
        return exchange.join(xids.get(0), joins.once() ? once.getObject() : null, request);
    }

    /** A login check may forward to its own page, which earns no receipt. */
    private static boolean isOwnDispatch(HttpServletRequest request) {
        return request.getDispatcherType() == DispatcherType.REQUEST || request.getDispatcherType() == DispatcherType.ASYNC;
    }

    /** Returns whether the route runs as an execution. */
    private static boolean enterUnjoined(HttpServletRequest request) {
        Exchange exchange = Exchange.of(request);
        boolean enters = exchange != null && exchange.isAsked() && (isOwnDispatch(request) || exchange.isHandled());
        if (enters) {
            exchange.enter();
        }
        return enters;
    }

    /** Spring calls it only after the handler has returned. */
    @Override
    public void postHandle(HttpServletRequest request, HttpServletResponse response, Object handler, ModelAndView view) {
        Exchange exchange = Exchange.of(request);
        if (exchange != null && !request.isAsyncStarted()
                && (isOwnDispatch(request) || handler instanceof HandlerMethod method && annotationOf(method) != null)) {
            exchange.handlerReturned();
        }
    }

    private void warnUnjoined(HandlerMethod method) {
        if (warned.add(method.getMethod())) {
            Coordinator.LOG.log(Level.WARNING, method + " got an xid, but has no @JoinsTransaction, so its writes"
                    + " are not part of its caller's transaction");
        }
    }

    private static JoinsTransaction annotationOf(HandlerMethod method) {
        JoinsTransaction own = method.getMethodAnnotation(JoinsTransaction.class);
        return own != null ? own : AnnotatedElementUtils.findMergedAnnotation(method.getBeanType(), JoinsTransaction.class);
    }

    private static boolean refuse(HttpServletResponse response, String why) throws IOException {
        Exchange.send(response, Once.Response.error(HttpServletResponse.SC_BAD_REQUEST, "BadRequest", why));
        return false;
    }

    @Override
    public void afterCompletion(HttpServletRequest request, HttpServletResponse response, Object handler,
            Exception error) {
        DispatcherType type = request.getDispatcherType();
        if (type == DispatcherType.REQUEST && request.getAttribute(WRITES_BEFORE) instanceof Long before
                && before != OutsideWrites.count() && handler instanceof HandlerMethod method) {
            warnUnjoined(method);
        }
        if (Exchange.of(request) != null && isOwnDispatch(request)) {
            Context.PUBLIC.bind();
        } else if (Exchange.of(request) != null && type == DispatcherType.FORWARD) {
            Exchange.of(request).beforeEndOfForward();
        }
    }
}
