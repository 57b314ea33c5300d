package treaty.spring.internal;

import java.util.Map;
import java.util.function.Predicate;
import org.springframework.cloud.client.loadbalancer.CompletionContext;
import org.springframework.cloud.client.loadbalancer.LoadBalancerLifecycle;
import org.springframework.cloud.client.loadbalancer.Request;
import org.springframework.cloud.client.loadbalancer.RequestData;
import org.springframework.cloud.client.loadbalancer.RequestDataContext;
import org.springframework.cloud.client.loadbalancer.Response;
import treaty.internal.Context;
import treaty.internal.Escapes;
import treaty.internal.Scope;

/**
 * Refuses a transaction's call that may write, if Spring's load balancer resolves its name and treaty.origins lacks it.
 * That also covers a client without Treaty's interceptor.
 */
public final class UnlistedNames implements LoadBalancerLifecycle<Object, Object, Object> {
    private final Predicate<String> isListed;

    /** The predicate takes a URL. */
    public UnlistedNames(Predicate<String> isListed) {
        this.isListed = isListed;
    }

    @Override
    public void onStart(Request<Object> request) {
        if (!(request.getContext() instanceof RequestDataContext context) || context.getClientRequest() == null) {
            return;
        }
        RequestData call = context.getClientRequest();
        Map<String, Object> attributes = call.getAttributes();
        // A WebClient's call may start on another thread.
        Scope scope = attributes != null && attributes.get(Scope.class.getName()) instanceof Scope own ? own
                : Context.current().scope();
        String url = String.valueOf(call.getUrl());
        if (!isListed.test(url)) {
            Escapes.checkUnlistedCall(scope, String.valueOf(call.getHttpMethod()), url);
        }
    }

    @Override
    public void onStartRequest(Request<Object> request, Response<Object> instance) { }

    @Override
    public void onComplete(CompletionContext<Object, Object, Object> completion) { }
}
