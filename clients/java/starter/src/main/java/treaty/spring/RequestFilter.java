package treaty.spring;

import jakarta.servlet.DispatcherType;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import org.springframework.core.Ordered;
import org.springframework.web.filter.OncePerRequestFilter;
import treaty.internal.Context;
import treaty.internal.Http;
import treaty.internal.Receipts;
import treaty.spring.internal.ParticipantResponse;

/**
 * Puts each request outside global transactions, before the application's filters. If the request names an xid or
 * asks for a receipt, it prepares an {@link Exchange}, because only the handler's annotation says whether it joins.
 */
final class RequestFilter extends OncePerRequestFilter implements Ordered {
    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE + 10;
    }

    @Override
    protected boolean shouldNotFilterAsyncDispatch() {
        return false;
    }

    @Override
    protected boolean shouldNotFilterErrorDispatch() {
        return false;
    }

    @Override
    protected void doFilterInternal(HttpServletRequest request, HttpServletResponse plain, FilterChain chain)
            throws ServletException, IOException {
        Exchange exchange = isAsyncDispatch(request) ? Exchange.of(request) : null;
        boolean begins = request.getDispatcherType() == DispatcherType.REQUEST
                && (Http.XID_HEADERS.stream().anyMatch(name -> request.getHeader(name) != null)
                        || Receipts.isToken(Exchange.header(request, Http.CALL_HEADER)));
        HttpServletResponse response = ParticipantResponse.wrap(request, plain);
        if (begins) {
            exchange = new Exchange(request, response);
        }
        Context previous = Context.PUBLIC.bind();
        try {
            chain.doFilter(begins ? exchange.request() : request, begins ? exchange.response() : response);
        } catch (Throwable error) {
            if (exchange != null) {
                exchange.fail(error);
            }
            throw error;
        } finally {
            previous.bind();
        }
        if (exchange != null && !request.isAsyncStarted()) {
            exchange.finish();
        }
    }
}
