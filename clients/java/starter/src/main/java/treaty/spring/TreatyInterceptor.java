package treaty.spring;

import java.io.IOException;
import java.io.InputStream;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import org.springframework.http.HttpHeaders;
import org.springframework.http.HttpRequest;
import org.springframework.http.HttpStatusCode;
import org.springframework.http.client.ClientHttpRequestExecution;
import org.springframework.http.client.ClientHttpRequestInterceptor;
import org.springframework.http.client.ClientHttpResponse;
import treaty.internal.Context;
import treaty.internal.Coordinator;
import treaty.internal.Http;

/**
 * Sends the xid to {@code treaty.origins}, and notices a callee's receipt or lock conflict. The starter adds it to each
 * RestClient and RestTemplate that is a bean or comes from Spring Boot's builders. Inject it to add it to any other.
 */
public final class TreatyInterceptor implements ClientHttpRequestInterceptor {
    /** The call that this thread is sending, for its redirects. Spring 6.1's requests have no attributes. */
    static final ThreadLocal<OutgoingCalls.Call> SENDING = new ThreadLocal<>();

    private final OutgoingCalls calls;

    TreatyInterceptor(OutgoingCalls calls) {
        this.calls = calls;
    }

    @Override
    public ClientHttpResponse intercept(HttpRequest request, byte[] body, ClientHttpRequestExecution execution)
            throws IOException {
        OutgoingCalls.Call call = calls.start(Context.current().scope(), request.getMethod().name(),
                request.getURI().toString());
        if (call == null) {
            return execution.execute(request, body);
        }
        call.setHeaders(request.getHeaders()::set);
        OutgoingCalls.Call enclosing = SENDING.get();
        SENDING.set(call);
        ClientHttpResponse response = null;
        try {
            Spring61Redirects.takeOver(request, calls);
            response = execution.execute(request, body);
            HttpHeaders headers = response.getHeaders();
            return call.responded(response.getStatusCode().value(), name -> header(headers, name))
                    ? new Watched(response, call.watch(response.getBody())) : response;
        } catch (Throwable error) {
            call.finish(error);
            if (response != null) {
                response.close();
            }
            throw error;
        } finally {
            SENDING.set(enclosing);
        }
    }

    /** Avoids HttpHeaders.get(), whose parameter has another type in Spring 6 than in Spring 7. */
    static String header(HttpHeaders headers, String name) {
        List<String> found = new ArrayList<>();
        headers.forEach((each, values) -> {
            if (found.isEmpty() && each.equalsIgnoreCase(name)) {
                found.addAll(values);
            }
        });
        return Http.valueOf(name, found.isEmpty() ? null : found);
    }

    private record Watched(ClientHttpResponse response, InputStream body) implements ClientHttpResponse {
        @Override
        public HttpStatusCode getStatusCode() throws IOException {
            return response.getStatusCode();
        }

        @Override
        public String getStatusText() throws IOException {
            return response.getStatusText();
        }

        @Override
        public HttpHeaders getHeaders() {
            return response.getHeaders();
        }

        @Override
        public InputStream getBody() {
            return body;
        }

        @Override
        public void close() {
            try {
                body.close();
            } catch (IOException e) { // the transaction has noted it
                Coordinator.LOG.log(Level.DEBUG, "the response of a call to a service was cut", e);
            } finally {
                response.close();
            }
        }
    }
}
