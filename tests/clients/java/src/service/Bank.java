package service;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.Map;
import treaty.Participant;
import treaty.Provider;
import treaty.RefusedException;
import treaty.internal.Json;

/** Posts each hook to the URL `provider` of the call's data. */
record Bank(Duration timeout) implements Provider {
    private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    @Override
    public Object authorize(Participant.Call call) throws Exception {
        return ask("authorize", call);
    }

    @Override
    public void capture(Participant.Call call) throws Exception {
        ask("capture", call);
    }

    @Override
    public void release(Participant.Call call) throws Exception {
        ask("release", call);
    }

    private static Object ask(String hook, Participant.Call call) throws Exception {
        var request = HttpRequest.newBuilder(URI.create((String) call.data(Map.class).get("provider")))
                .POST(HttpRequest.BodyPublishers.ofString(Json.write(Json.object("hook", hook, "key", call.key()))));
        HttpResponse<String> response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
        if (response.statusCode() == 402) {
            throw new RefusedException("Declined", "by the provider");
        } else if (response.statusCode() != 200) {
            throw new IllegalStateException("secret");
        }
        return Json.parseObject(response.body());
    }
}
