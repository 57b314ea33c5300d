#include "tc/host/setting.h"

#define AT(member) SETTING_AT(struct config, member)
#define MANY       UINT64_C(1000000000)

/* clang-format off */
const struct setting settings[] = {
	{ "data_dir", "Where", SET_TEXT, AT(data_dir), 0, 0, false,
	  "Folder of the store. Created with mode 0700 if it isn't there." },
	{ "agents_listen", NULL, SET_TEXT, AT(agents_listen), 0, 0, false,
	  "Addresses for agents, up to 8, separated by blanks:\n"
	  "tcp://host:port, tcp://[v6]:port (port 0: any free one), ipc:///path." },
	{ "agents_auth", NULL, SET_REQUIRED, AT(agents.auth_required), 0, 1, false,
	  "required: each application has a key (treaty key create), and its agents\n"
	  "sign their hello with it. optional: only those that have one must sign, and\n"
	  "addresses that other machines can reach are refused in agents_listen." },
	{ "allow_unauthenticated", NULL, SET_YES_NO,
	  AT(agents.allow_unauthenticated), 0, 1, false,
	  "\"yes\" allows such addresses with agents_auth = optional, too: only where\n"
	  "the network itself keeps strangers out." },
	{ "seata_listen", NULL, SET_TEXT, AT(seata_listen), 0, 0, false,
	  "An address for clients of Apache Seata (theirs is port 8091), as\n"
	  "tcp://127.0.0.1:8091; or \"off\"." },
	{ "seata_databases", NULL, SET_WORDS, AT(seata_databases), 0, 0, false,
	  "Databases that such clients write and agents, too, as\n"
	  "jdbc:mysql://db/shop=RESOURCE, with the resource that `treaty agent show`\n"
	  "has for the agents. Then their row locks are the same." },
	{ "http_listen", NULL, SET_TEXT, AT(http_listen), 0, 0, false,
	  "host:port for operators (REST); or \"off\". An address that other machines\n"
	  "can reach needs http_tls_cert, or http_behind_proxy." },
	{ "admin_password_file", NULL, SET_TEXT, AT(admin_password_file), 0, 0,
	  false,
	  "Read when there is no user yet: its first line becomes the password of the\n"
	  "new user \"admin\"; others must not be able to read it\n"
	  "(chmod 600). Empty: a one-time password is printed, or\n"
	  "under systemd put into the file admin-password in the data directory." },
	{ "coordinator", NULL, SET_TEXT, AT(coordinator), 0, 0, false,
	  "host:port in front of every xid. Empty: that of the last start, at first the\n"
	  "first agents' address. Another one is refused while something is unfinished." },
	{ "core_dumps", NULL, SET_YES_NO, AT(core_dumps), 0, 1, false,
	  "\"no\": if it crashes it leaves no image of its memory, where the keys of\n"
	  "applications are, and no debugger but root's can be attached." },
	{ "log_level", NULL, SET_LEVEL, AT(log_level), 0, 0, true,
	  "Lines below it are not written." },

	{ "timeout", "Transactions", SET_TIME, AT(core.timeout_ms_default),
	  1, YEAR, true, "Of a transaction that names none; after it, the transaction rolls back." },
	{ "timeout_max", NULL, SET_TIME, AT(core.timeout_ms_max),
	  1, YEAR, true, "The longest that a transaction may ask for." },
	{ "transactions_max", NULL, SET_NUMBER, AT(core.gtx_max),
	  1, MANY, true, "Unfinished transactions." },
	{ "branches_max", NULL, SET_NUMBER, AT(core.branches_per_gtx_max),
	  1, MANY, true, "Branches of one transaction." },
	{ "text_max", NULL, SET_BYTES, AT(core.text_max),
	  64, MIB, true, "A name, resource or error text." },
	{ "application_data_max", NULL, SET_BYTES, AT(core.application_data_max),
	  0, GIB, true, "Application data of one branch." },
	{ "application_data_total_max", NULL, SET_BYTES,
	  AT(core.application_data_total_max),
	  0, 1024 * GIB, true,
	  "The same, of all unfinished branches and deliveries; it is kept in memory." },
	{ "participant_max", NULL, SET_BYTES, AT(core.participant_max),
	  KIB, MIB, true, "URLs and headers of one HTTP participant." },

	{ "machines_max", "Sagas", SET_NUMBER, AT(core.machines_max),
	  0, MANY, true, "Versions of all machines that were put." },
	{ "saga_data_max", NULL, SET_BYTES, AT(core.saga_data_max),
	  KIB, GIB, true, "Data of one run: its input and what its steps gave back." },
	{ "saga_tasks_max", NULL, SET_NUMBER, AT(core.saga_tasks_max),
	  1, MANY, true, "States that one run enters, loops and repetitions counted." },
	{ "saga_attempts", NULL, SET_NUMBER, AT(core.saga_attempts),
	  0, MANY, true,
	  "Retries of a step of which nobody knows whether it is done, where the\n"
	  "machine says nothing; then the saga is undone. 0: no end. What undoes, and\n"
	  "steps that recover forward, are retried as attempts_max says." },
	{ "saga_ask_again", NULL, SET_TIME, AT(core.saga_ask_again_ms),
	  1, HOUR, true, "Pause after a step that says it is in progress." },

	{ "delay_max", "Messages", SET_TIME, AT(core.delay_ms_max),
	  0, 10 * YEAR, true,
	  "The longest delay of a delivery, and pause in its schedule." },
	{ "schedule_max", NULL, SET_NUMBER, AT(core.schedule_max),
	  0, 10000, true, "Pauses in the schedule of a delivery." },
	{ "subscribers_max", NULL, SET_NUMBER, AT(core.subscribers_max),
	  0, MANY, true, "Of all topics." },

	{ "skip_dead_letters", NULL, SET_WORDS, AT(core.skip_dead_letters),
	  0, 0, true,
	  "Targets whose dead letters don't hold back later messages with the same\n"
	  "key, as msg:redis://cache/orders or https://shop.example; * at the end: all\n"
	  "that begin so. Empty: none." },

	{ "locks_max", "Row locks", SET_NUMBER, AT(core.locks_max),
	  1, MANY, true, "Held in all." },
	{ "lock_keys_max", NULL, SET_NUMBER, AT(core.lock_keys_per_branch_max),
	  1, MANY, true, "Of one branch." },
	{ "lock_waiters_max", NULL, SET_NUMBER, AT(core.waiters_max),
	  0, MANY, true, "Requests waiting for a lock." },
	{ "lock_wait_max", NULL, SET_TIME, AT(core.lock_wait_ms_max),
	  0, YEAR, true, "The longest that a request may wait for a lock." },

	{ "command_timeout", "Phase two", SET_TIME, AT(core.command_timeout_ms),
	  1, DAY, true, "After it, a commit or rollback command counts as lost." },
	{ "retry_first", NULL, SET_TIME, AT(core.retry_ms_first),
	  1, DAY, true, "Pause before the first retry; it doubles each time." },
	{ "retry_max", NULL, SET_TIME, AT(core.retry_ms_max),
	  1, DAY, true, "The longest pause between retries." },
	{ "late_after", NULL, SET_TIME, AT(core.late_after_ms),
	  1, YEAR, true,
	  "A decision that is not carried out by then is shown as trouble, and the\n"
	  "webhook is told whom it waits for." },
	{ "attempts_max", NULL, SET_NUMBER, AT(core.attempts_max),
	  0, MANY, true, "After so many failures a branch hangs and waits for an operator. 0: never." },
	{ "reply_wait_max", NULL, SET_TIME, AT(core.reply_wait_ms_max),
	  0, HOUR, true, "The longest that a commit may wait for phase two." },
	{ "in_flight_max", NULL, SET_NUMBER, AT(core.in_flight_per_peer_max),
	  1, MANY, true, "Commands on their way to one agent." },

	{ "tombstones_max", "Memory of what finished", SET_NUMBER,
	  AT(core.tombstones_max), 1, MANY, true,
	  "Outcomes remembered, so that a repeated request hears the true one." },
	{ "tombstone_keep", NULL, SET_TIME, AT(core.tombstone_keep_ms),
	  0, YEAR, true, "How long they are remembered." },
	{ "archive_max", NULL, SET_NUMBER, AT(store.archive_max),
	  0, MANY, false, "Finished transactions kept for people." },
	{ "archive_keep", NULL, SET_TIME, AT(store.archive_keep_ms),
	  0, 10 * YEAR, false, "How long they are kept." },
	{ "history_max", NULL, SET_NUMBER, AT(store.history_max),
	  0, MANY, false, "Lines of history in all. Those of a finished transaction go with it." },
	{ "history_lines_max", NULL, SET_NUMBER, AT(store.history_per_gtx_max),
	  1, MANY, false, "Lines of history of one transaction; failed attempts go first." },
	{ "history_keep", NULL, SET_TIME, AT(store.history_keep_ms),
	  0, 10 * YEAR, false, "How long they are kept." },
	{ "audit_max", NULL, SET_NUMBER, AT(store.audit_max),
	  0, MANY, false, "Entries of the audit log." },
	{ "audit_keep", NULL, SET_TIME, AT(store.audit_keep_ms),
	  0, 10 * YEAR, false, "How long they are kept." },

	{ "connections_max", "Agents", SET_NUMBER, AT(agents.connections_max),
	  1, MANY, false, "Agents connected at the same time." },
	{ "peers_max", NULL, SET_NUMBER, AT(core.peers_max),
	  1, MANY, true, "Agents that said hello." },
	{ "message_max", NULL, SET_BYTES, AT(agents.message_max),
	  KIB, GIB, false, "One message." },
	{ "output_max", NULL, SET_BYTES, AT(agents.output_max),
	  4 * KIB, GIB, false,
	  "Waiting for an agent that reads slowly; more disconnects it." },
	{ "heartbeat", NULL, SET_TIME, AT(agents.heartbeat_ms),
	  10, HOUR, false, "How often agents ping; after three missed pings they count as gone." },
	{ "hello_timeout", NULL, SET_TIME, AT(agents.hello_ms),
	  10, HOUR, false, "From connecting to the hello." },

	{ "http_connections_max", "Operators", SET_NUMBER,
	  AT(http.connections_max), 1, 100000, false,
	  "Connections at the same time; by TLS half of them from one address." },
	{ "http_streams_max", NULL, SET_NUMBER, AT(http.streams_max),
	  0, 100000, false,
	  "Of them, clients that listen to events (pages of the console do); never\n"
	  "more than half." },
	{ "http_tls_cert", NULL, SET_TEXT, AT(http.tls.cert), 0, 0, false,
	  "Certificate (PEM, with its chain) for https; empty: plain http. SIGHUP\n"
	  "reads the file again." },
	{ "http_tls_key", NULL, SET_TEXT, AT(http.tls.key), 0, 0, false,
	  "Its key (PEM), a file that only root, treatyd's user and at most a group\n"
	  "can read. SIGHUP reads it again." },
	{ "http_tls_client_ca", NULL, SET_TEXT, AT(http.tls.client_ca), 0, 0,
	  false,
	  "Certificates (PEM) of the authorities that sign those of clients (mutual\n"
	  "TLS). Empty: clients show none. A certificate only lets a client connect; it\n"
	  "still needs a login or token. SIGHUP reads it again." },
	{ "http_tls_client", NULL, SET_REQUIRED, AT(http.tls.client_required),
	  0, 1, false, "With http_tls_client_ca: whether a client must show one." },
	{ "http_names", NULL, SET_WORDS, AT(http.names), 0, 0, false,
	  "Names by which clients call this door (Host), separated by blanks, besides\n"
	  "localhost and the address of http_listen. Others are refused." },
	{ "http_behind_proxy", NULL, SET_YES_NO, AT(http.behind_proxy), 0, 1,
	  false,
	  "Only a proxy of yours that speaks TLS can reach http_listen: plain http is\n"
	  "allowed on any address, and its X-Forwarded-For and -Proto are believed." },
	{ "http_rate", NULL, SET_NUMBER,
	  AT(http.rate.of[RATE_STRANGER].per_s), 0, MANY, false,
	  "Requests a second from one client address (IPv6: its /64) without valid\n"
	  "credentials, and handshakes of https. More are refused (429). 0: no\n"
	  "limit." },
	{ "http_burst", NULL, SET_NUMBER,
	  AT(http.rate.of[RATE_STRANGER].burst), 0, MANY, false,
	  "How many of them may come at once after a while of silence. 0: twice\n"
	  "http_rate." },
	{ "http_rate_known", NULL, SET_NUMBER,
	  AT(http.rate.of[RATE_KNOWN].per_s), 0, MANY, false,
	  "The same for requests with a valid login or token; twice as many at\n"
	  "once. 0: no limit." },
	{ "http_body_max", NULL, SET_BYTES, AT(http.body_max),
	  KIB, GIB, false, "The body of one request." },
	{ "http_request_timeout", NULL, SET_TIME, AT(http.request_ms),
	  10, HOUR, false, "For a request to arrive, and for its answer to leave." },
	{ "http_reply_timeout", NULL, SET_TIME, AT(http.reply_ms),
	  10, HOUR, false, "For the coordinator to act; then the answer is \"unknown\"." },

	{ "http_targets", "HTTP participants", SET_WORDS, AT(http_targets),
	  0, 0, true,
	  "Which URLs may be called, separated by blanks, on as many lines as\n"
	  "needed; empty: none.\n"
	  "http://host:port/path/ also allows what is below the path;\n"
	  "https://*.example/ every name that ends so. Names must lead to public\n"
	  "addresses, or to ranges that are listed, too: net:10.0.0.0/8\n"
	  "SIGHUP takes it." },
	{ "call_timeout", NULL, SET_TIME, AT(caller.call_ms_max),
	  1, DAY, false, "The longest that one call may take; command_timeout limits it, too." },
	{ "connect_timeout", NULL, SET_TIME, AT(caller.connect_ms),
	  1, HOUR, false, "The part of it that connecting may take." },
	{ "calls_max", NULL, SET_NUMBER, AT(caller.calls_max),
	  1, 100000, false, "Calls and kept connections at the same time." },
	{ "calls_per_target_max", NULL, SET_NUMBER,
	  AT(caller.calls_per_target_max), 1, 100000, false,
	  "The same, to one scheme, host and port." },
	{ "call_answer_max", NULL, SET_BYTES, AT(caller.answer_max),
	  KIB, GIB, false, "The body of one answer." },
	{ "call_ca_file", NULL, SET_TEXT, AT(caller.ca_file), 0, 0, false,
	  "Certificates (PEM) of the authorities for https; empty: the system's." },

	{ "otlp_url", "Traces and alerts", SET_TEXT, AT(outlets.otlp.url),
	  0, 0, false,
	  "Where spans go by OTLP/HTTP (JSON), e.g. http://127.0.0.1:4318/v1/traces.\n"
	  "Empty: nowhere; traceparents are passed on all the same." },
	{ "otlp_begin_traces", NULL, SET_YES_NO, AT(outlets.otlp.begins),
	  0, 1, false, "\"yes\": what begins without a traceparent starts a trace." },
	{ "otlp_headers_file", NULL, SET_TEXT, AT(outlets.otlp.headers_file),
	  0, 0, false, "Lines \"Name: value\" that go along, e.g. a token. Mode 0600." },
	{ "otlp_ca_file", NULL, SET_TEXT, AT(outlets.otlp.ca_file), 0, 0, false,
	  "Certificates (PEM) of the collector's authority; empty: the system's." },
	{ "otlp_timeout", NULL, SET_TIME, AT(outlets.otlp.timeout_ms),
	  10, MINUTE, false, "Of one request to it." },
	{ "otlp_keep", NULL, SET_TIME, AT(outlets.otlp.keep_ms),
	  0, DAY, false, "How long treatyd tries to send spans; after that they are lost." },
	{ "otlp_queue_max", NULL, SET_NUMBER, AT(outlets.otlp.queue_max),
	  1, 1000000, false, "Spans that wait to be sent; more are lost." },
	{ "otlp_transactions_max", NULL, SET_NUMBER, AT(outlets.otlp.gtx_max),
	  1, 1000000, false, "Unfinished transactions that have spans." },
	{ "webhook_url", NULL, SET_TEXT, AT(outlets.webhook.url), 0, 0, false,
	  "Gets a POST for each transaction that becomes hung, and for each participant\n"
	  "that decisions wait for too long (late_after). Empty: no alerts." },
	{ "webhook_secret_file", NULL, SET_TEXT,
	  AT(outlets.webhook.secret_file), 0, 0, false,
	  "The key by which that is signed (HMAC-SHA256), at least 16 bytes. Mode 0600." },
	{ "webhook_ca_file", NULL, SET_TEXT, AT(outlets.webhook.ca_file),
	  0, 0, false,
	  "Certificates (PEM) of the receiver's authority; empty: the system's." },
	{ "webhook_timeout", NULL, SET_TIME, AT(outlets.webhook.timeout_ms),
	  10, MINUTE, false, "Of one request to it." },
	{ "webhook_keep", NULL, SET_TIME, AT(outlets.webhook.keep_ms),
	  0, 30 * DAY, false,
	  "How long after a transaction hung treatyd tries to send its alert." },
	{ "console_url", NULL, SET_TEXT, AT(outlets.webhook.console_url),
	  0, 0, false,
	  "Where people open the console, e.g. https://treaty.example; alerts link there." },

	{ "store", "Store and loop", SET_TEXT, AT(store_url), 0, 0, false,
	  "sqlite: a file in data_dir. Or a database on servers of yours, which several\n"
	  "coordinators share, one of them at work:\n"
	  "postgresql://USER@HOST,HOST/DATABASE, with libpq's parameters and schema=NAME, or\n"
	  "mysql://USER@HOST,HOST:PORT/DATABASE for MariaDB, MySQL and Galera." },
	{ "store_password_file", NULL, SET_TEXT, AT(store_password_file), 0, 0,
	  false, "Its user's password. Mode 0600. Empty: libpq finds it, or none is needed." },
	{ "store_timeout", NULL, SET_TIME, AT(store_timeout_ms),
	  100, HOUR, false,
	  "For its server to connect and to answer; then the next host is tried, or the\n"
	  "same once more." },
	{ "store_accept_loss", NULL, SET_NUMBER, AT(store_accept_loss),
	  0, INT64_MAX, false,
	  "When treatyd refuses a store that lost its last turns: the number that it names.\n"
	  "It goes on without them, and what was promised in them is not known any more." },
	{ "node", NULL, SET_TEXT, AT(node), 0, 0, false,
	  "With a database as the store: the name of this coordinator among those that\n"
	  "share it. Empty: the machine's." },
	{ "advertise_agents", NULL, SET_TEXT, AT(advertise_agents), 0, 0, false,
	  "Where agents reach it, as tcp://HOST:PORT. Empty: the first address of\n"
	  "agents_listen, with the machine's name in place of 0.0.0.0." },
	{ "advertise_http", NULL, SET_TEXT, AT(advertise_http), 0, 0, false,
	  "Where operators reach it, as https://HOST:PORT. Empty: http_listen, likewise." },
	{ "lease", NULL, SET_TIME, AT(lease_ms),
	  500, HOUR, false,
	  "A leader that is silent for so long is followed by another node." },

	{ "lazy", NULL, SET_TIME, AT(lazy_ms),
	  0, MINUTE, true,
	  "Rows that no promise waits for are written together after that time." },
	{ "first_id", NULL, SET_NUMBER, AT(core.first_id),
	  0, INT64_MAX / 2, false,
	  "The first number that a new, empty store gives. 0: drawn at random, as it\n"
	  "should be: then xids of a store that was lost are not given again." },
	{ "rows_max", NULL, SET_NUMBER, AT(rows_max),
	  1, MANY, true, "How many of them are written at once, at most." },
	{ "busy_poll_us", NULL, SET_NUMBER, AT(busy_poll_us),
	  0, 1000, true,
	  "Microseconds that treatyd looks for the next request before it sleeps. It\n"
	  "does so only while requests mostly come within that time. 0: never." },
	{ "drain", NULL, SET_TIME, AT(drain_ms),
	  0, HOUR, true, "How long SIGTERM waits for unfinished transactions." },
	{ "id_block", NULL, SET_NUMBER, AT(core.id_block),
	  1, MANY, false, "Numbers reserved by one stored row." },
	{ "wal_pages_max", NULL, SET_NUMBER, AT(store.wal_pages_max),
	  16, 10000000, false, "4-KiB pages of WAL; then a checkpoint comes at once." },
	{ "wal_pages_idle", NULL, SET_NUMBER, AT(store.wal_pages_idle),
	  1, 10000000, false, "Enough for a checkpoint at a quiet moment." },
};
/* clang-format on */
const size_t n_settings = ARRAY_LEN(settings);

const struct setting *setting_find(struct bytes name)
{
	for (size_t i = 0; i < n_settings; i++) {
		const char *s = settings[i].name;
		size_t n = strlen(s), k = 0;

		if (n != name.len)
			continue;
		while (k < n && (s[k] == (char)name.data[k] ||
				 (s[k] == '_' && name.data[k] == '-')))
			k++;
		if (k == n)
			return &settings[i];
	}
	return NULL;
}
