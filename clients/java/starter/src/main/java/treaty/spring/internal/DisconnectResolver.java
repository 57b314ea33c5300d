package treaty.spring.internal;

import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.lang.System.Logger.Level;
import org.springframework.core.Ordered;
import org.springframework.web.servlet.HandlerExceptionResolver;
import org.springframework.web.servlet.ModelAndView;
import org.springframework.web.util.DisconnectedClientHelper;
import treaty.internal.Coordinator;

/**
 * Keeps a failed request from answering 200. Spring MVC takes an exception with an EOFException among its causes for a
 * client that has gone, drops it, and leaves the status alone. A lost connection to the database or the coordinator
 * looks the same, and the caller would then commit without this request's work.
 */
public final class DisconnectResolver implements HandlerExceptionResolver, Ordered {
    /** Its test without logging is not static in Spring 6.1.1. */
    private static final DisconnectedClientHelper DISCONNECTS = new DisconnectedClientHelper(DisconnectResolver.class.getName());

    /** Before Spring's own resolvers, so that an exception handler can still choose the status. */
    @Override
    public int getOrder() {
        return -1;
    }

    @Override
    public ModelAndView resolveException(HttpServletRequest request, HttpServletResponse response, Object handler,
            Exception error) {
        if (!response.isCommitted() && DISCONNECTS.checkAndLogClientDisconnectedException(error)) {
            Coordinator.LOG.log(Level.WARNING, "a request failed on a lost connection: " + error);
            response.setStatus(HttpServletResponse.SC_INTERNAL_SERVER_ERROR);
        }
        return null;
    }
}
