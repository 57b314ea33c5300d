package treaty.junit;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import treaty.RejectedException;
import treaty.RolledBackException;
import treaty.internal.Json;

/** Stands in for the coordinator during one test of {@link WithoutCoordinator}. It is thread-safe. */
public final class Recorder {
    /** Of the JVM, so that an earlier test's xid stays unknown. A database may keep those of an earlier run. */
    private static final AtomicLong LAST_XID = new AtomicLong(System.currentTimeMillis() * 1000);

    private final Map<String, RecordedBlock> blocks = new LinkedHashMap<>();
    private final Map<String, List<Map<String, Object>>> pending = new HashMap<>();
    private final List<Map<String, Object>> messages = new ArrayList<>();
    /** The xids by name and idempotency key. */
    private final Map<List<Object>, String> published = new HashMap<>();

    /** The decision of a block. */
    public enum Outcome { OPEN, COMMITTED, ROLLED_BACK }

    /** A block that has begun a transaction. One that only joins has no record. */
    public record RecordedBlock(String name, String xid, Outcome outcome) { }

    Recorder() { }

    /** Returns the blocks in the order of their start. */
    public synchronized List<RecordedBlock> blocks() {
        return List.copyOf(blocks.values());
    }

    /**
     * Returns the deliveries of {@code publish} and of committed blocks. None is delivered. Each has the members of the
     * HTTP API, such as {@code topic} and {@code data}, as decoded JSON: a number is a Long or a BigDecimal.
     */
    public synchronized List<Map<String, Object>> messages() {
        return List.copyOf(messages);
    }

    synchronized Map<String, Object> answer(String action, String path, String xid, String key, Map<String, Object> body) {
        if (path.equals("transactions")) {
            String begun = newXid();
            blocks.put(begun, new RecordedBlock(Json.text(body, "name"), begun, Outcome.OPEN));
            pending.put(begun, new ArrayList<>());
            return state(begun, Outcome.OPEN);
        } else if (path.equals("messages") && Boolean.TRUE.equals(body.get("submit"))) {
            List<Object> id = Arrays.asList(body.get("name"), key);
            if (published.putIfAbsent(id, newXid()) == null && body.get("deliveries") instanceof List<?> deliveries) {
                deliveries.forEach(delivery -> messages.add(Json.members(delivery)));
            }
            return state(published.get(id), Outcome.COMMITTED);
        }
        String subject = action + (xid == null ? "" : " of " + xid);
        String verb = path.replaceFirst("^transactions/[^/]+/?", "");
        String why;
        if (!List.of("", "commit", "rollback").contains(verb) && !"MSG".equals(body.get("mode"))) {
            why = "imitates only blocks, Treaty.send and publish; mock this call, or run the test under treaty dev";
        } else if (blocks.containsKey(xid)) {
            return state(xid, apply(subject, blocks.get(xid), verb, body));
        } else {
            why = "has no block with that xid; begin one in the test, and pass its xid on";
        }
        throw new RejectedException(subject + ": rejected: Treaty's test mode " + why, xid, "test_mode", null);
    }

    private Outcome apply(String subject, RecordedBlock block, String verb, Map<String, Object> body) {
        String xid = block.xid();
        Outcome next = switch (verb) {
            case "commit" -> Outcome.COMMITTED;
            case "rollback" -> Outcome.ROLLED_BACK;
            case "branches" -> Outcome.OPEN;
            default -> block.outcome();
        };
        if (block.outcome() == Outcome.OPEN) {
            blocks.put(xid, new RecordedBlock(block.name(), xid, next));
            if (verb.equals("branches")) {
                body.remove("mode");
                pending.get(xid).add(body);
            } else if (next == Outcome.COMMITTED) {
                messages.addAll(pending.remove(xid));
            }
        } else if (block.outcome() != next) {
            throw block.outcome() == Outcome.COMMITTED
                    ? new RejectedException(subject + ": rejected: it is committed", xid, "wrong_state", null)
                    : new RolledBackException(subject + ": it is rolled back", xid, "wrong_state", null);
        }
        return next;
    }

    private static String newXid() {
        return "test-mode:0:" + LAST_XID.incrementAndGet();
    }

    private static Map<String, Object> state(String xid, Outcome outcome) {
        String status = switch (outcome) {
            case OPEN -> "Begin";
            case COMMITTED -> "Committed";
            case ROLLED_BACK -> "Rollbacked";
        };
        return Json.object("xid", xid, "status", status, "finished", outcome != Outcome.OPEN);
    }
}
