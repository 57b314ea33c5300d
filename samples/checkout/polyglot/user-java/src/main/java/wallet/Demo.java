package wallet;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;
import treaty.Treaty;

/** The setup, the audit and the breakpoints, which only the demo needs. */
@RestController
class Demo {
    record Request(String user, Long balance, String point, String token) { }

    record Hold(String token, String xid) { }

    private final Set<String> armed = ConcurrentHashMap.newKeySet();
    private final Map<CompletableFuture<Void>, Hold> paused = new ConcurrentHashMap<>();
    private final JdbcTemplate db;

    Demo(JdbcTemplate db) {
        this.db = db;
    }

    void breakpoint(String point) {
        if (armed.remove(point)) {
            CompletableFuture<Void> released = new CompletableFuture<>();
            paused.put(released, new Hold(point, Treaty.xid()));
            released.completeOnTimeout(null, 1, TimeUnit.MINUTES).join();
            paused.remove(released);
        }
    }

    @PostMapping("/wallet")
    Map<String, Object> addWallet(@RequestBody Request body) {
        db.update("INSERT INTO wallet (user_id, balance) VALUES (?, ?)", body.user(), body.balance());
        return Map.of();
    }

    @GetMapping("/wallet")
    ResponseEntity<Map<String, Object>> wallet(String user) {
        return ResponseEntity.of(db.queryForList("SELECT balance FROM wallet WHERE user_id = ?", user).stream().findFirst());
    }

    @GetMapping("/audit")
    Map<String, Object> audit() {
        return db.queryForObject(
                "SELECT (SELECT coalesce(sum(balance), 0) FROM wallet), (SELECT count(*) FROM undo_log WHERE log_status = 0)",
                (row, n) -> Map.of("money", row.getLong(1), "left", Map.of("undo rows", row.getLong(2))));
    }

    @PostMapping("/hold")
    Map<String, Object> hold(@RequestBody Request body) {
        armed.add(body.point());
        return Map.of();
    }

    @GetMapping("/holding")
    Map<String, Object> holding() {
        return Map.of("holding", paused.values());
    }

    @PostMapping("/release")
    ResponseEntity<Map<String, Object>> release(@RequestBody Request body) {
        boolean found = false;
        for (var entry : paused.entrySet()) {
            if (entry.getValue().token().equals(body.token()) && paused.remove(entry.getKey()) != null) {
                found |= entry.getKey().complete(null);
            }
        }
        return ResponseEntity.status(found ? 200 : 404).body(Map.of());
    }
}
