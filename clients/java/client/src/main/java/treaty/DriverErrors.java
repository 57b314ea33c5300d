package treaty;

import java.sql.SQLException;
import java.util.Arrays;
import java.util.List;

/** Recognizes the exceptions of JDBC drivers and of the libraries above them, which a block reports as Treaty's own. */
final class DriverErrors {
    /** These libraries are optional, so their exceptions are known by name. An application's subclass is its own. */
    private static final List<String> PACKAGES = List.of("java.sql.", "org.postgresql.", "com.mysql.", "org.mariadb.",
            "org.springframework.dao.", "org.springframework.data.", "org.springframework.jdbc.", "org.springframework.orm.",
            "org.springframework.transaction.", "jakarta.persistence.", "org.hibernate.", "org.eclipse.persistence.",
            "org.apache.ibatis.", "org.mybatis.", "com.baomidou.", "org.jooq.", "org.jdbi.", "com.querydsl.");
    private static final int PROXY_ERROR = 29999;

    private DriverErrors() { }

    static boolean isDrivers(Throwable error) {
        return PACKAGES.stream().anyMatch(error.getClass().getName()::startsWith);
    }

    /** A write after a rollback gets this state. So does one without an xid, so only the coordinator can tell. */
    static boolean mayMeanRollback(Throwable error) {
        return Treaty.causes(error).anyMatch(cause -> cause instanceof SQLException e
                && ("25000".equals(e.getSQLState()) || e.getErrorCode() == PROXY_ERROR));
    }

    static TreatyException asConflict(String xid, Throwable error) {
        String first = String.valueOf(error.getMessage()).lines().findFirst().orElse("");
        return keepHung(new ConflictException(xid + " has failed with a lock conflict; run the transaction again: " + first,
                xid, "lock_conflict", error));
    }

    static TreatyException asRolledBack(String xid, String status, Throwable error) {
        String fate = status.startsWith("Timeout") ? " timed out, and was rolled back" : " was rolled back";
        return keepHung(new RolledBackException(xid + fate + " before its function ended, so a"
                + " statement was refused; begin a new transaction", xid, null, error));
    }

    private static TreatyException keepHung(TreatyException reported) {
        Arrays.stream(reported.getCause().getSuppressed()).filter(RollbackHungException.class::isInstance)
                .forEach(reported::addSuppressed);
        return reported;
    }
}
