package treaty;

/**
 * Is added as a suppressed exception to a block's error if the rollback waits for an operator, or if the block gave up
 * waiting for it before another attempt. Some of the block's writes are still in place, so do not start again.
 */
public class RollbackHungException extends TreatyException {
    private static final long serialVersionUID = 1L;

    RollbackHungException(String xid) {
        this(xid, "the rollback of " + xid + " is hung");
    }

    RollbackHungException(String xid, String text) {
        super(text + "; see `treaty tx show " + xid + "`", xid, null, null);
    }
}
