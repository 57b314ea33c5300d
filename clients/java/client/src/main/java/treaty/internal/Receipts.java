package treaty.internal;

import java.lang.System.Logger.Level;
import java.security.SecureRandom;
import java.util.HexFormat;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BiConsumer;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import treaty.RejectedException;
import treaty.RolledBackException;
import treaty.TreatyException;
import treaty.UnavailableException;

/**
 * The keys of one scope: those from its callees, and its own if it is an execution, whose caller has asked for a
 * receipt. clients/README.md has the rules. In any other scope, the methods for the own key do nothing.
 */
public final class Receipts {
    private static final Pattern TOKEN = Pattern.compile("[rw][0-9a-f]{16}");
    private static final Pattern RECEIPT = Pattern.compile(TOKEN + "( tx-call\\.[0-9a-f]{16}){0,32}");
    private static final int PASSED_KEYS_MAX = 31;
    private static final int PRESENTED_KEYS_MAX = 256;
    private static final int RESOURCE_MAX = 120;
    private static final SecureRandom RANDOM = new SecureRandom();

    private final Scope scope;
    private final String token;
    private final String route;
    private final String key;
    private volatile boolean attempted;
    private volatile boolean withheld;
    private volatile boolean thrown;
    private volatile String refusal;

    /** Is held during requests about the own key, so that no write overtakes its opening or follows its withdrawal. */
    private final ReentrantLock lock = new ReentrantLock();
    private final Set<String> held = new LinkedHashSet<>();
    /** Null unless the own key is open. */
    private Coordinator openAt;
    /** Counts the effects that have been left, or still may be. */
    private int effects;
    private boolean streams;
    private boolean ended;

    Receipts(Scope scope, String token, String route) {
        this.scope = scope;
        this.token = token;
        this.route = route;
        this.key = this.token == null ? null : newKey();
    }

    public static boolean isToken(String text) {
        return text != null && TOKEN.matcher(text).matches();
    }

    static String newToken(boolean mayWrite) {
        return (mayWrite ? "w" : "r") + HexFormat.of().toHexDigits(RANDOM.nextLong());
    }

    private static String newKey() {
        return "tx-call." + HexFormat.of().toHexDigits(RANDOM.nextLong());
    }

    /** Returns null unless the header is a receipt with that token. */
    static List<String> keysOf(String header, String token) {
        return header != null && RECEIPT.matcher(header).matches() && header.startsWith(token)
                ? Stream.of(header.split(" ")).skip(1).toList() : null;
    }

    public boolean isAsked() {
        return token != null;
    }

    public String route() {
        return route;
    }

    /** Records a write, even one that fails or changes no row. */
    public void noteAttempt() {
        attempted = true;
    }

    /** Records that the execution gives no receipt. */
    public void withhold() {
        withheld = true;
    }

    /** Records that the handler has thrown, or has got a callee's thrown decline. */
    public void markThrown() {
        withheld = true;
        thrown = true;
    }

    /** Records a refusal that must replace whatever the handler answers, if the execution does not join. Returns it. */
    <E extends TreatyException> E markRefused(E error) {
        if (scope.isUnjoined()) {
            withheld = true;
            refusal = error.getMessage();
        }
        return error;
    }

    public boolean isRefused() {
        return refusal != null;
    }

    /** Returns the refusal's text, which has no value of a row, or null. */
    public String refusal() {
        return refusal;
    }

    /** Sets the response's TX-Refused or TX-Thrown, if one is due. */
    public void setMark(BiConsumer<String, String> header) {
        if (isRefused()) {
            header.accept(Http.REFUSED_HEADER, token);
        } else if (token != null && thrown && !scope.hasConflict()) {
            header.accept(Http.THROWN_HEADER, token);
        }
    }

    /** Opens the own key before a write, branch or call can leave something. Throws TreatyException if it cannot. */
    public void addEffect(Coordinator coordinator) {
        if (token == null || scope.xid() == null) {
            return;
        }
        lock.lock();
        try {
            attempted = true;
            if (ended) {
                throw new RejectedException("refused: " + scope.endedText(), scope.xid(), null, null);
            } else if (openAt == null) {
                open(coordinator);
            }
            effects++;
        } finally {
            lock.unlock();
        }
    }

    private void open(Coordinator coordinator) {
        try {
            coordinator.send(request(coordinator, key, "open"));
            openAt = coordinator;
        } catch (TreatyException e) {
            String text = e.getMessage() + "; " + route + " needs the coordinator to give a receipt. If that is running,"
                    + " set TREATY_COORDINATOR_URL and a token here, or list this service in its caller's TREATY_NO_RECEIPTS";
            TreatyException failure = e instanceof UnavailableException
                    ? new UnavailableException(text, e.xid(), e.code(), e.getCause())
                    : "wrong_state".equals(e.code()) ? e : new RejectedException(text, e.xid(), e.code(), null);
            scope.drop(failure);
            throw failure;
        }
    }

    /** Takes one {@link #addEffect} back, whose work has certainly left nothing. */
    public void removeEffect() {
        lock.lock();
        try {
            effects--;
        } finally {
            lock.unlock();
        }
    }

    /** Takes the keys of a callee's receipt, and closes those that the scope cannot pass on. */
    void hold(List<String> keys) {
        lock.lock();
        try {
            int limit = scope.isBlock() ? PRESENTED_KEYS_MAX : token != null && !streams && !ended ? PASSED_KEYS_MAX : 0;
            for (String each : keys) {
                if (held.size() < limit) {
                    held.add(each);
                } else if (!held.contains(each)) {
                    addEffect(scope.coordinator());
                    scope.coordinator().closeKey(scope.xid(), each);
                }
            }
        } catch (TreatyException e) {
            scope.lose("a callee's receipt did not reach the coordinator", e);
        } finally {
            lock.unlock();
        }
    }

    /** Returns the keys for a block's commit. */
    public List<String> held() {
        lock.lock();
        try {
            return List.copyOf(held);
        } finally {
            lock.unlock();
        }
    }

    /** Returns whether the execution has attempted a write, or holds a key. */
    public boolean hasWorked() {
        return attempted || !held().isEmpty();
    }

    /** Keeps the transaction from committing, whatever a caller swallows. Returns whether that is certain. */
    public boolean reportFailure() {
        Coordinator coordinator = scope.coordinator();
        try {
            coordinator.sendUninterrupted(request(coordinator, newKey(), "failed"));
            return true;
        } catch (RolledBackException alreadyDecided) {
            return true;
        } catch (TreatyException e) {
            Coordinator.LOG.log("wrong_state".equals(e.code()) ? Level.DEBUG : Level.WARNING,
                    e.getMessage() + "; the request fails all the same");
            return false;
        }
    }

    /** Returns the receipt, or null, for a response that starts while the handler still runs. */
    public String startStream() {
        lock.lock();
        try {
            streams = true;
            return receipt(scope.xid() != null);
        } finally {
            lock.unlock();
        }
    }

    /**
     * Ends an execution, and withdraws its key if it has left nothing. Returns the receipt, or null. The transport
     * sends it only if the handler has returned, and the scope has settled.
     */
    public String end() {
        if (token == null) {
            return null;
        }
        scope.end();
        lock.lock();
        try {
            if (!ended && openAt != null && effects == 0 && openAt.cleanUp(request(openAt, key, "rolled_back"),
                    "the transaction commits only with this call's receipt") != null) {
                openAt = null;
            }
            ended = true;
            return receipt(openAt != null);
        } finally {
            lock.unlock();
        }
    }

    private String receipt(boolean withOwnKey) {
        if (token == null || withheld || scope.hasConflict() || scope.hasDropped()) {
            return null;
        }
        return (token + (withOwnKey ? " " + key : "") + " " + String.join(" ", held)).strip();
    }

    /** Returns an earlier execution's receipt or mark with this one's token, or null. */
    public String replay(String stored) {
        return token != null && !withheld && RECEIPT.matcher(stored).matches() ? token + stored.substring(token.length())
                : null;
    }

    private Coordinator.Request request(Coordinator coordinator, String workKey, String status) {
        String resource = (Objects.toString(coordinator.options().application(), "") + " " + Objects.toString(route, ""))
                .strip().replaceAll("[^ -~]", "?");
        return new Coordinator.Request("report of a call", "transactions/{xid}/work", scope.xid(),
                Json.object("key", workKey, "status", status, "resource",
                        resource.isEmpty() ? null : resource.substring(0, Math.min(resource.length(), RESOURCE_MAX))))
                .harmless();
    }
}
