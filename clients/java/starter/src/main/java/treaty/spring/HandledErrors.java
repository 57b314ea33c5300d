package treaty.spring;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.lang.System.Logger.Level;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.core.Ordered;
import org.springframework.core.env.Environment;
import org.springframework.web.servlet.HandlerExceptionResolver;
import org.springframework.web.servlet.ModelAndView;
import org.springframework.web.servlet.resource.ResourceHttpRequestHandler;
import treaty.Treaty;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Scope;
import treaty.spring.internal.ParticipantResponse;
import treaty.spring.internal.Safeguard;

/** Notices that a request has thrown, and acts if an exception handler then reports a success to the caller. */
final class HandledErrors implements HandlerExceptionResolver, Ordered {
    private final ObjectProvider<Treaty> treaty;
    private final boolean isOn;

    HandledErrors(ObjectProvider<Treaty> treaty, Environment environment) {
        this.treaty = treaty;
        this.isOn = Safeguard.ROLL_BACK_HANDLED.isOn(environment);
    }

    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE;
    }

    @Override
    public ModelAndView resolveException(HttpServletRequest request, HttpServletResponse response, Object handler,
            Exception error) {
        ParticipantResponse.noteException(request);
        Exchange exchange = Exchange.of(request);
        if (exchange != null) {
            if (isOn) {
                Context.current().scope().note(error); // the filter does not see an exception that a handler answers
            }
            exchange.handlerThrew(error, !(handler instanceof ResourceHttpRequestHandler));
            exchange.beforeSuccess(() -> hidden(exchange, handler, error));
        }
        return null;
    }

    private void hidden(Exchange exchange, Object handler, Exception error) {
        Scope scope = Context.current().scope();
        boolean onlyReads = exchange.isAsked() && !scope.receipts().hasWorked();
        if ((exchange.needsReceipt() || onlyReads) && !scope.hasConflict()) {
            return; // the caller decides; an earlier rollback would fail its writes, and so hide the decline
        }
        if (isOn) {
            Coordinator.LOG.log(Level.WARNING, handler + " threw " + error.getClass().getName() + ", but its response has"
                    + " a status below 400, so " + scope.xid() + " is rolled back");
            treaty.getObject().setRollbackOnly();
            if (scope.hasConflict()) { // callers look for a conflict only in a failed response
                scope.lose("an exception handler has hidden a lock conflict", error);
            }
        }
    }
}
