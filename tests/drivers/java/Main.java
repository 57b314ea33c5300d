import java.net.URI;
import java.util.Arrays;
import java.util.concurrent.Callable;

/** Does the ordinary work of one Java client; see ../README.md. */
public class Main {
	static final String INIT_SQL = System.getenv("INIT_SQL");
	static boolean pg;
	static String url;

	static void step(String name, Callable<Object> work) {
		String result;
		try {
			result = Arrays.deepToString(new Object[] {work.call()});
		} catch (Exception e) {
			result = "ERROR " + e + ", caused by " + e.getCause();
		}
		System.out.println(name + "\t" + result.replace('\n', ' '));
	}

	static String errorOf(Callable<Object> work) {
		try {
			work.call();
		} catch (Exception e) {
			return e + (e instanceof java.sql.SQLException sql ? " " + sql.getSQLState() : "");
		}
		throw new IllegalStateException("no error");
	}

	public static void main(String[] args) throws Exception {
		URI address = new URI(args[1]);
		String[] user = address.getUserInfo().split(":");
		pg = address.getScheme().equals("postgresql");
		url = "jdbc:%s://%s:%d%s?user=%s".formatted(address.getScheme(), address.getHost(),
				address.getPort(), address.getPath(), user[0])
				+ (pg ? "" : "&allowPublicKeyRetrieval=true&password=" + user[1]);
		switch (args[0]) {
		case "pgjdbc" -> OnJdbc.run("prepareThreshold=5", "prepareThreshold=-1&reWriteBatchedInserts=true");
		case "connector-j" -> OnJdbc.run("useServerPrepStmts=false", "useServerPrepStmts=true",
				"rewriteBatchedStatements=true",
				"useServerPrepStmts=true&rewriteBatchedStatements=true&useCursorFetch=true");
		case "hibernate" -> OnHibernate.run();
		default -> throw new IllegalArgumentException(args[0]);
		}
	}
}
