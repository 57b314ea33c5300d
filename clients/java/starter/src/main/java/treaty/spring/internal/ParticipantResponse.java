package treaty.spring.internal;

import jakarta.servlet.DispatcherType;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpServletResponseWrapper;
import java.util.List;
import treaty.internal.Behaviour;
import treaty.internal.Clients;
import treaty.internal.Escapes;

/**
 * Keeps a call to a participant from succeeding in an exception handler or on an error page. It knows such a call by
 * its query, because a login check may come before the route, and an old replica may lack the route.
 */
public final class ParticipantResponse extends HttpServletResponseWrapper {
    private static final String ATTRIBUTE = ParticipantResponse.class.getName();
    private static final List<String> PARAMETERS = List.of("&gid=", "&trans_type=", "&op=");

    private volatile boolean failed;

    private ParticipantResponse(HttpServletResponse response) {
        super(response);
    }

    /** Returns the response for this dispatch. It leaves the body unread, which getParameter() would not. */
    public static HttpServletResponse wrap(HttpServletRequest request, HttpServletResponse response) {
        boolean errorPage = request.getDispatcherType() == DispatcherType.ERROR && request.getAttribute(ATTRIBUTE) != null;
        if (!errorPage && (request.getDispatcherType() != DispatcherType.REQUEST
                || !PARAMETERS.stream().allMatch(("&" + request.getQueryString())::contains))) {
            return response;
        }
        var wrapper = new ParticipantResponse(response);
        request.setAttribute(ATTRIBUTE, wrapper);
        if (errorPage) {
            noteException(request);
        }
        return wrapper;
    }

    /** Is called before the exception handlers, which can still choose any error status. */
    public static void noteException(HttpServletRequest request) {
        if (request.getAttribute(ATTRIBUTE) instanceof ParticipantResponse response) {
            response.failed = true;
            response.setStatus(response.getStatus());
        }
    }

    /** Warns below 0.7, once the dispatch has its status. */
    public static void finish(HttpServletRequest request) {
        if (request.getAttribute(ATTRIBUTE) instanceof ParticipantResponse response && response.failed
                && response.getStatus() < SC_BAD_REQUEST) {
            Escapes.covers(Clients.coordinator().compat(), Behaviour.FAILS_HANDLED_PARTICIPANT_CALLS, "a participant's"
                    + " call fails after an exception; an exception handler has answered one with "
                    + response.getStatus() + ", so its work is lost");
        }
    }

    @Override
    public void setStatus(int status) {
        super.setStatus(failed && status < SC_BAD_REQUEST
                && Clients.coordinator().compat().has(Behaviour.FAILS_HANDLED_PARTICIPANT_CALLS)
                ? SC_INTERNAL_SERVER_ERROR : status);
    }

    @Override
    public void reset() {
        super.reset();
        setStatus(getStatus());
    }
}
