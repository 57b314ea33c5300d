package treaty.spring.internal;

import java.util.Map;
import java.util.function.Predicate;
import org.springframework.cloud.client.loadbalancer.CompletionContext;
import org.springframework.cloud.client.loadbalancer.LoadBalancerLifecycle;
import org.springframework.cloud.client.loadbalancer.Request;
import org.springframework.cloud.client.loadbalancer.RequestData;
import org.springframework.cloud.client.loadbalancer.RequestDataContext;
import org.springframework.cloud.client.loadbalancer.Response;
import treaty.RolledBackException;
import treaty.internal.Context;
import treaty.internal.Http;
import treaty.internal.Origins;
import treaty.internal.Scope;

/**
 * Refuses a transaction's call that may write, if Spring's load balancer resolves its name and treaty.origins lacks it.
 * Such a name is one's own service, whose write would outlive a rollback.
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
        String method = String.valueOf(call.getHttpMethod());
        String url = String.valueOf(call.getUrl());
        if (scope.xid() == null || Http.SAFE_METHODS.contains(method) || isListed.test(url)) {
            return;
        }
        String text = method + " " + Origins.withPath(url) + " is refused: the load balancer resolves that name, but the"
                + " call would carry no xid. Add " + Origins.lenient(url) + " to treaty.origins, or use @Outside or"
                + " Treaty.outside for a call that a rollback should leave";
        var refusal = new RolledBackException(scope.xid() + " cannot commit, because " + text, scope.xid(), null, null);
        scope.lose(text, refusal); // a fallback would hide it
        throw refusal;
    }

    @Override
    public void onStartRequest(Request<Object> request, Response<Object> instance) { }

    @Override
    public void onComplete(CompletionContext<Object, Object, Object> completion) { }
}
