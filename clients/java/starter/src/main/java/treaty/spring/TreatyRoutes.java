package treaty.spring;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import org.springframework.web.servlet.function.RouterFunction;
import org.springframework.web.servlet.function.RouterFunctions;
import org.springframework.web.servlet.function.ServerRequest;
import org.springframework.web.servlet.function.ServerResponse;
import treaty.Barrier;
import treaty.Participant;
import treaty.internal.Http;

/** The routes that the coordinator calls. Declare them as beans. They do not authenticate their callers. */
public final class TreatyRoutes {
    private TreatyRoutes() { }

    /** Serves a TCC participant, a saga's step or a message's consumer. */
    public static RouterFunction<ServerResponse> participant(String path, Participant participant) {
        return RouterFunctions.route().POST(path, request -> serve(participant, request)).build();
    }

    /** Serves the check-back of the messages that are sent with this barrier. */
    public static RouterFunction<ServerResponse> checkBack(String path, Barrier barrier) {
        return RouterFunctions.route().GET(path, request -> respond(barrier.checkBack(request.params()))).build();
    }

    private static ServerResponse serve(Participant participant, ServerRequest request) throws IOException {
        byte[] body = request.servletRequest().getInputStream().readNBytes(Http.BODY_MAX + 1);
        if (body.length > Http.BODY_MAX) {
            return ServerResponse.status(413).build();
        }
        return respond(participant.handle(request.params(), request.servletRequest()::getHeader,
                new String(body, StandardCharsets.UTF_8)));
    }

    private static ServerResponse respond(Barrier.Response response) {
        return ServerResponse.status(response.status()).headers(headers -> response.headers().forEach(headers::set))
                .body(response.json().getBytes(StandardCharsets.UTF_8));
    }
}
