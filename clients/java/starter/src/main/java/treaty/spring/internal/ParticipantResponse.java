package treaty.spring.internal;

import jakarta.servlet.DispatcherType;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpServletResponseWrapper;
import java.util.List;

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

    @Override
    public void setStatus(int status) {
        super.setStatus(failed && status < SC_BAD_REQUEST ? SC_INTERNAL_SERVER_ERROR : status);
    }

    @Override
    public void reset() {
        super.reset();
        setStatus(getStatus());
    }
}
