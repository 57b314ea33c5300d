#include "tc/host/setting.h"

#define AT(member) SETTING_AT(struct config, member)
#define MANY       UINT64_C(1000000000)

/* clang-format off */
const struct setting settings[] = {
	{ "data_dir", "General", SET_TEXT, AT(data_dir), 0, 0, false,
	  "Directory of the local store. Created with mode 0700 if it is missing. The\n"
	  "default is /var/lib/treaty if that exists and is writable, otherwise\n"
	  "./treaty-data." },
	{ "agents_listen", NULL, SET_TEXT, AT(agents_listen), 0, 0, false,
	  "Up to 8 addresses for agents, separated by spaces: tcp://host:port,\n"
	  "tcp://[v6]:port, tls://host:port or ipc:///path. Port 0 selects a free port." },
	{ "agents_tls_cert", NULL, SET_TEXT, AT(agents.tls.cert), 0, 0, false,
	  "Server certificate (PEM, with its chain) of the tls:// addresses. treatyd\n"
	  "reloads all TLS files when they change, and on SIGHUP." },
	{ "agents_tls_key", NULL, SET_TEXT, AT(agents.tls.key), 0, 0, false,
	  "Private key of that certificate (PEM, unencrypted)." },
	{ "agents_tls_client_ca", NULL, SET_TEXT, AT(agents.tls.client_ca), 0, 0,
	  false,
	  "CA certificates (PEM) for mutual TLS with agents. Empty: no client\n"
	  "certificates. An agent with a certificate still needs its application key." },
	{ "agents_tls_client", NULL, SET_REQUIRED, AT(agents.tls.client_required),
	  0, 1, false,
	  "With agents_tls_client_ca: whether agents must present a certificate." },
	{ "agents_auth", NULL, SET_REQUIRED, AT(agents.auth_required), 0, 1, false,
	  "required: every agent must sign its handshake with an application key\n"
	  "(treaty key create). optional: none needs to until the first key exists,\n"
	  "and agents_listen must not be reachable from other machines." },
	{ "allow_unauthenticated", NULL, SET_YES_NO,
	  AT(agents.allow_unauthenticated), 0, 1, false,
	  "Allow addresses that other machines can reach even with agents_auth =\n"
	  "optional. Use this only on a trusted network." },
	{ "seata_listen", NULL, SET_TEXT, AT(seata_listen), 0, 0, false,
	  "Address for Apache Seata clients, such as tcp://127.0.0.1:8091, or \"off\"." },
	{ "seata_databases", NULL, SET_WORDS, AT(seata_databases), 0, 0, false,
	  "Databases that both Seata clients and agents write, so that they share row\n"
	  "locks. Each entry is jdbc:mysql://db/shop=RESOURCE, where RESOURCE is the\n"
	  "agents' resource in `treaty agent show`." },
	{ "http_listen", NULL, SET_TEXT, AT(http_listen), 0, 0, false,
	  "host:port of the HTTP API and the console, or \"off\". An address that other\n"
	  "machines can reach requires http_tls_cert or http_behind_proxy." },
	{ "admin_password_file", NULL, SET_TEXT, AT(admin_password_file), 0, 0,
	  false,
	  "File (mode 0600) whose first line becomes the password of the user\n"
	  "\"admin\", if no user exists yet. Empty: a one-time password is printed to a\n"
	  "terminal, or else written to the file admin-password in the data directory." },
	{ "credentials_dir", NULL, SET_TEXT, AT(credentials_dir), 0, 0, false,
	  "Directory with API tokens (LABEL.SCOPE.token) and application keys\n"
	  "(APPLICATION.key), which are added to the store if no user exists yet." },
	{ "coordinator", NULL, SET_TEXT, AT(coordinator), 0, 0, false,
	  "Name of this coordinator, as host:port; the prefix of every xid. Empty:\n"
	  "the name of the last start, initially the first address of agents_listen.\n"
	  "It cannot be changed while transactions are active." },
	{ "core_dumps", NULL, SET_YES_NO, AT(core_dumps), 0, 1, false,
	  "Allow core dumps, and debuggers other than root's. The memory contains\n"
	  "application keys." },
	{ "log_level", NULL, SET_LEVEL, AT(log_level), 0, 0, true,
	  "Minimum level of the lines that are logged." },

	{ "timeout", "Transactions", SET_TIME, AT(core.timeout_ms_default),
	  1, YEAR, true,
	  "Default timeout of a transaction. When it expires, the transaction rolls\n"
	  "back." },
	{ "timeout_max", NULL, SET_TIME, AT(core.timeout_ms_max),
	  1, YEAR, true,
	  "Maximum timeout that a transaction may request." },
	{ "transactions_max", NULL, SET_NUMBER, AT(core.gtx_max),
	  1, MANY, true,
	  "Maximum number of active transactions." },
	{ "branches_max", NULL, SET_NUMBER, AT(core.branches_per_gtx_max),
	  1, MANY, true,
	  "Maximum branches per transaction. A message to a topic counts as one." },
	{ "text_max", NULL, SET_BYTES, AT(core.text_max),
	  64, MIB, true,
	  "Maximum size of a name, resource or error text." },
	{ "application_data_max", NULL, SET_BYTES, AT(core.application_data_max),
	  0, GIB, true,
	  "Maximum application data per branch." },
	{ "application_data_total_max", NULL, SET_BYTES,
	  AT(core.application_data_total_max),
	  0, 1024 * GIB, true,
	  "Maximum application data of all active branches, deliveries and sagas; it is\n"
	  "held in memory. The result of a saga step or TCC try that has already done\n"
	  "its work is accepted beyond this limit." },
	{ "participant_max", NULL, SET_BYTES, AT(core.participant_max),
	  KIB, MIB, true,
	  "Maximum size of one HTTP participant's URLs and headers." },

	{ "machines_max", "Sagas", SET_NUMBER, AT(core.machines_max),
	  0, MANY, true,
	  "Maximum number of deployed state machines, counting each version." },
	{ "saga_data_max", NULL, SET_BYTES, AT(core.saga_data_max),
	  KIB, GIB, true,
	  "Maximum data of one saga: its input and the outputs of its steps." },
	{ "saga_tasks_max", NULL, SET_NUMBER, AT(core.saga_tasks_max),
	  1, MANY, true,
	  "Maximum number of states that one saga enters, including loops and\n"
	  "repetitions." },
	{ "saga_attempts", NULL, SET_NUMBER, AT(core.saga_attempts),
	  0, MANY, true,
	  "Default number of retries of a step whose outcome is unknown, before the\n"
	  "saga is compensated. 0: unlimited. Compensations follow attempts_max\n"
	  "instead, and so does forward recovery once these retries are used up." },
	{ "saga_ask_again", NULL, SET_TIME, AT(core.saga_ask_again_ms),
	  1, HOUR, true,
	  "Delay before a step that reported \"in progress\" is polled again." },
	{ "saga_early_answers_hang", NULL, SET_YES_NO, AT(core.saga_early_answers_hang),
	  0, 1, true,
	  "Hang a failed saga as code after its undos if no wait took an early\n"
	  "completion. With no, the run ends as rolled back. That holds\n"
	  "for each run that makes progress while this is no." },

	{ "delay_max", "Messages", SET_TIME, AT(core.delay_ms_max),
	  0, 10 * YEAR, true,
	  "Maximum delay of a delivery, and maximum interval in its retry schedule." },
	{ "schedule_max", NULL, SET_NUMBER, AT(core.schedule_max),
	  0, 10000, true,
	  "Maximum number of intervals in a delivery's retry schedule." },
	{ "subscribers_max", NULL, SET_NUMBER, AT(core.subscribers_max),
	  0, MANY, true,
	  "Maximum number of subscribers across all topics." },
	{ "target_backlog_max", NULL, SET_NUMBER, AT(core.target_backlog_max),
	  0, MANY, true,
	  "Maximum number of transactions with open deliveries for one target; further\n"
	  "sends to it are refused. A target never gets more than its share of\n"
	  "transactions_max, which is at most half. 0: that share." },

	{ "skip_dead_letters", NULL, SET_WORDS, AT(core.skip_dead_letters),
	  0, 0, true,
	  "Targets whose dead letters do not block later messages with the same key,\n"
	  "such as msg:redis://cache/orders or https://shop.example. A trailing *\n"
	  "matches a prefix. Empty: none." },

	{ "locks_max", "Row locks", SET_NUMBER, AT(core.locks_max),
	  1, MANY, true,
	  "Maximum number of row locks held in total." },
	{ "lock_keys_max", NULL, SET_NUMBER, AT(core.lock_keys_per_branch_max),
	  1, MANY, true,
	  "Maximum row locks per branch." },
	{ "lock_bytes_max", NULL, SET_BYTES, AT(core.lock_bytes_max),
	  KIB, 1024 * GIB, true,
	  "Maximum total size of the lock keys of all branches and waiting requests." },
	{ "lock_waiters_max", NULL, SET_NUMBER, AT(core.waiters_max),
	  0, MANY, true,
	  "Maximum number of requests waiting for a lock." },
	{ "lock_wait_max", NULL, SET_TIME, AT(core.lock_wait_ms_max),
	  0, YEAR, true,
	  "Maximum time that a request may wait for a lock." },

	{ "command_timeout", "Phase two", SET_TIME, AT(core.command_timeout_ms),
	  1, DAY, true,
	  "Time after which an unanswered commit or rollback command counts as lost." },
	{ "retry_first", NULL, SET_TIME, AT(core.retry_ms_first),
	  1, DAY, true,
	  "Backoff before the first retry; it doubles with each attempt." },
	{ "retry_max", NULL, SET_TIME, AT(core.retry_ms_max),
	  1, DAY, true,
	  "Maximum backoff between retries." },
	{ "late_after", NULL, SET_TIME, AT(core.late_after_ms),
	  1, YEAR, true,
	  "Time after which an incomplete phase two is shown as overdue, and a wait\n"
	  "for a participant opens an incident." },
	{ "attempts_max", NULL, SET_NUMBER, AT(core.attempts_max),
	  0, MANY, true,
	  "Number of failures after which a branch hangs and needs an operator. 0:\n"
	  "unlimited." },
	{ "reply_wait_max", NULL, SET_TIME, AT(core.reply_wait_ms_max),
	  0, HOUR, true,
	  "Maximum time that a commit request may wait for phase two." },
	{ "in_flight_max", NULL, SET_NUMBER, AT(core.in_flight_per_peer_max),
	  1, MANY, true,
	  "Maximum unanswered commands per agent." },

	{ "tombstones_max", "Retention", SET_NUMBER,
	  AT(core.tombstones_max), 1, MANY, true,
	  "Maximum number of tombstones: outcomes that are kept in memory to answer a\n"
	  "repeated request. Older ones are looked up in the store." },
	{ "tombstone_keep", NULL, SET_TIME, AT(core.tombstone_keep_ms),
	  0, YEAR, true,
	  "Retention time of tombstones, business keys and idempotency keys." },
	{ "keys_max", NULL, SET_NUMBER, AT(keys_max),
	  1, 100000000, true,
	  "Maximum number of business keys and idempotency keys that the store keeps\n"
	  "after their tombstones. There, new keys are refused; an incident opens at three\n"
	  "quarters. Beside keys that packages made up, the store keeps up to twice as many." },
	{ "archive_max", NULL, SET_NUMBER, AT(store.archive_max),
	  0, MANY, false,
	  "Maximum number of completed transactions in the archive." },
	{ "archive_keep", NULL, SET_TIME, AT(store.archive_keep_ms),
	  0, 10 * YEAR, false,
	  "Retention time of the archive." },
	{ "history_max", NULL, SET_NUMBER, AT(store.history_max),
	  0, MANY, false,
	  "Maximum number of history lines in total. Those of a completed transaction\n"
	  "are deleted with it." },
	{ "history_lines_max", NULL, SET_NUMBER, AT(store.history_per_gtx_max),
	  1, MANY, false,
	  "Maximum history lines per transaction. Failed attempts are dropped first." },
	{ "history_keep", NULL, SET_TIME, AT(store.history_keep_ms),
	  0, 10 * YEAR, false,
	  "Retention time of history lines." },
	{ "audit_max", NULL, SET_NUMBER, AT(store.audit_max),
	  0, MANY, false,
	  "Maximum number of audit log entries." },
	{ "audit_keep", NULL, SET_TIME, AT(store.audit_keep_ms),
	  0, 10 * YEAR, false,
	  "Retention time of the audit log." },

	{ "connections_max", "Agents", SET_NUMBER, AT(agents.connections_max),
	  1, MANY, false,
	  "Maximum concurrent agent connections." },
	{ "peers_max", NULL, SET_NUMBER, AT(core.peers_max),
	  1, MANY, true,
	  "Maximum number of agents that have completed the handshake." },
	{ "message_max", NULL, SET_BYTES, AT(agents.message_max),
	  KIB, GIB, false,
	  "Maximum size of one protocol message." },
	{ "output_max", NULL, SET_BYTES, AT(agents.output_max),
	  4 * KIB, GIB, false,
	  "Maximum output queued for an agent that reads slowly. Beyond it the agent\n"
	  "is disconnected." },
	{ "heartbeat", NULL, SET_TIME, AT(agents.heartbeat_ms),
	  10, HOUR, false,
	  "Interval of the agents' pings. An agent that misses three is disconnected." },
	{ "hello_timeout", NULL, SET_TIME, AT(agents.hello_ms),
	  10, HOUR, false,
	  "Time allowed from connecting to completing the handshake." },

	{ "http_connections_max", "HTTP listener", SET_NUMBER,
	  AT(http.connections_max), 0, 100000, false,
	  "Maximum kept HTTP connections; beyond it, the longest-idle one is closed.\n"
	  "A quarter of them may wait in the queue for hot rows. 0: 10000 connections,\n"
	  "of which 64 may wait there." },
	{ "http_streams_max", NULL, SET_NUMBER, AT(http.streams_max),
	  0, 100000, false,
	  "Maximum number of those connections that are exports, or event streams\n"
	  "of the console; never more than half." },
	{ "http_tls_cert", NULL, SET_TEXT, AT(http.tls.cert), 0, 0, false,
	  "Server certificate (PEM, with its chain). Empty: plain HTTP. treatyd\n"
	  "reloads all TLS files when they change, and on SIGHUP." },
	{ "http_tls_key", NULL, SET_TEXT, AT(http.tls.key), 0, 0, false,
	  "Private key of the certificate (PEM, unencrypted). Only root, treatyd's\n"
	  "user and at most one group may be able to read it." },
	{ "http_tls_client_ca", NULL, SET_TEXT, AT(http.tls.client_ca), 0, 0,
	  false,
	  "CA certificates (PEM) for mutual TLS. Empty: no client certificates. A\n"
	  "client with a certificate still needs a login or token. The certificate must\n"
	  "be currently valid and issued for client authentication." },
	{ "http_tls_client", NULL, SET_REQUIRED, AT(http.tls.client_required),
	  0, 1, false,
	  "With http_tls_client_ca: whether clients must present a certificate." },
	{ "http_names", NULL, SET_WORDS, AT(http.names), 0, 0, false,
	  "Names accepted in the Host header, separated by spaces, in addition to\n"
	  "localhost and the address of http_listen. Other names are refused, to\n"
	  "prevent DNS rebinding." },
	{ "http_behind_proxy", NULL, SET_YES_NO, AT(http.behind_proxy), 0, 1,
	  false,
	  "Set this if only your TLS-terminating proxy can reach http_listen. It\n"
	  "allows plain HTTP on any address, and trusts X-Forwarded-Proto and the\n"
	  "last address in X-Forwarded-For." },
	{ "http_base_path", NULL, SET_TEXT, AT(http.base_path), 0, 0, false,
	  "Path below which a reverse proxy serves the console and the API, such as\n"
	  "/treaty. The proxy may strip it or keep it. Empty: the root." },
	{ "http_rate", NULL, SET_NUMBER,
	  AT(http.rate.of[RATE_STRANGER].per_s), 0, MANY, false,
	  "Unauthenticated requests and TLS handshakes per second from one client\n"
	  "address (IPv6: its /64). Excess requests get 429. 0: no limit." },
	{ "http_burst", NULL, SET_NUMBER,
	  AT(http.rate.of[RATE_STRANGER].burst), 0, MANY, false,
	  "Burst size for http_rate. 0: twice that rate." },
	{ "http_rate_known", NULL, SET_NUMBER,
	  AT(http.rate.of[RATE_KNOWN].per_s), 0, MANY, false,
	  "Authenticated requests per second from one client address, with bursts of\n"
	  "twice as many. 0: no limit." },
	{ "http_body_max", NULL, SET_BYTES, AT(http.body_max),
	  KIB, GIB, false,
	  "Maximum size of a request body." },
	{ "http_request_timeout", NULL, SET_TIME, AT(http.request_ms),
	  10, HOUR, false,
	  "Time allowed for receiving a request, and for sending its response." },
	{ "http_reply_timeout", NULL, SET_TIME, AT(http.reply_ms),
	  10, HOUR, false,
	  "Time allowed for the coordinator to act on a request. After it, the\n"
	  "response says that the outcome is unknown." },

	{ "oidc_issuer", "Single sign-on", SET_TEXT, AT(oidc.issuer),
	  0, 0, false,
	  "Issuer URL of an OpenID Connect provider. Empty: only local users log in.\n"
	  "Register console_url + /console/login there as the redirect URI." },
	{ "oidc_client_id", NULL, SET_TEXT, AT(oidc.client_id),
	  0, 0, false,
	  "Client id of Treaty at the provider." },
	{ "oidc_client_secret_file", NULL, SET_TEXT, AT(oidc.client_secret_file),
	  0, 0, false,
	  "File (mode 0600) with the client secret. It is read again at each login.\n"
	  "Empty: Treaty is a public client." },
	{ "oidc_admin_groups", NULL, SET_WORDS, AT(oidc.groups[ROLE_ADMIN]),
	  0, 0, false,
	  "Groups whose members get the role admin, separated by spaces. Write %20 for\n"
	  "a space in a name. A user gets the highest role of any group." },
	{ "oidc_operator_groups", NULL, SET_WORDS, AT(oidc.groups[ROLE_OPERATOR]),
	  0, 0, false,
	  "Groups whose members get the role operator." },
	{ "oidc_viewer_groups", NULL, SET_WORDS, AT(oidc.groups[ROLE_VIEWER]),
	  0, 0, false,
	  "Groups whose members get the role viewer. A user in none of the three lists\n"
	  "is refused." },
	{ "oidc_scopes", NULL, SET_WORDS, AT(oidc.scopes),
	  0, 0, false,
	  "Scopes to request besides openid. Some providers need the scope groups." },
	{ "oidc_user_claim", NULL, SET_TEXT, AT(oidc.user_claim),
	  0, 0, false,
	  "Claim with the user's name. If it is missing, the subject is used." },
	{ "oidc_groups_claim", NULL, SET_TEXT, AT(oidc.groups_claim),
	  0, 0, false,
	  "Claim with the user's groups. It may be a path, such as realm_access.roles." },
	{ "oidc_audiences", NULL, SET_WORDS, AT(oidc.audiences),
	  0, 0, false,
	  "Audiences that an ID token may name besides oidc_client_id." },
	{ "oidc_ca_file", NULL, SET_TEXT, AT(oidc.ca_file),
	  0, 0, false,
	  "CA certificates (PEM) for the provider. Empty: the system's." },

	{ "http_targets", "HTTP participants", SET_WORDS, AT(http_targets),
	  0, 0, true,
	  "URLs that treatyd may call. Empty: every HTTP participant is refused at\n"
	  "registration. https://pay.example/tx/ allows that scheme, host and port (80\n"
	  "or 443 by default) and the paths below /tx/, compared literally. Without the\n"
	  "final slash it also allows /tx, and without a path any path.\n"
	  "For development, the word loopback allows every port on localhost.\n"
	  "http://*.svc.internal:8080/ allows every host in that domain. A host name\n"
	  "must resolve to a public address, not to a loopback, private, link-local\n"
	  "(cloud metadata) or other special one, or else into a listed range such as\n"
	  "net:10.0.0.0/8, which must lie within one non-public range. A literal\n"
	  "address needs no range. treatyd checks the address for each connection and\n"
	  "each call." },
	{ "no_receipt_targets", NULL, SET_WORDS, AT(no_receipt_targets),
	  0, 0, true,
	  "URLs, written as in http_targets, that send no receipt, such as a partner's\n"
	  "webhook. From other URLs a 2xx counts only with the header TX-Receipt:\n"
	  "participant. Without it, a gateway or an exception handler may have answered,\n"
	  "so the outcome is unknown and treatyd calls again." },
	{ "receipt_targets", NULL, SET_WORDS, AT(receipt_targets),
	  0, 0, true,
	  "URLs, written as in http_targets, that must send a receipt in any case: also\n"
	  "if they are declared to give none, and for stored subscriptions and other work\n"
	  "that date from before treatyd required receipts." },
	{ "call_timeout", NULL, SET_TIME, AT(caller.call_ms_max),
	  1, DAY, false,
	  "Maximum duration of one call; command_timeout also applies. So does a\n"
	  "timeout that was registered with the participant." },
	{ "connect_timeout", NULL, SET_TIME, AT(caller.connect_ms),
	  1, HOUR, false,
	  "Maximum time to establish the connection of a call." },
	{ "calls_max", NULL, SET_NUMBER, AT(caller.calls_max),
	  1, 100000, false,
	  "Maximum concurrent calls and idle connections." },
	{ "calls_per_target_max", NULL, SET_NUMBER,
	  AT(caller.calls_per_target_max), 1, 100000, false,
	  "Maximum concurrent calls and idle connections per scheme, host and port.\n"
	  "After a timeout, that method and path get one call at a time until they\n"
	  "respond." },
	{ "call_answer_max", NULL, SET_BYTES, AT(caller.answer_max),
	  KIB, GIB, false,
	  "Maximum size of a response body." },
	{ "call_ca_file", NULL, SET_TEXT, AT(caller.ca_file), 0, 0, false,
	  "CA certificates (PEM) for HTTPS participants. Empty: the system's." },

	{ "otlp_url", "Traces and alerts", SET_TEXT, AT(outlets.otlp.url),
	  0, 0, false,
	  "OTLP/HTTP (JSON) endpoint for spans, such as\n"
	  "http://127.0.0.1:4318/v1/traces. Empty: no spans are exported, but\n"
	  "traceparents are still propagated. Give the whole URL, with its path. HTTPS\n"
	  "certificates are verified." },
	{ "otlp_begin_traces", NULL, SET_YES_NO, AT(outlets.otlp.begins),
	  0, 1, false,
	  "Start a trace for a transaction that begins without a traceparent." },
	{ "otlp_headers_file", NULL, SET_TEXT, AT(outlets.otlp.headers_file),
	  0, 0, false,
	  "File (mode 0600) of \"Name: value\" headers for the collector, such as a\n"
	  "token." },
	{ "otlp_ca_file", NULL, SET_TEXT, AT(outlets.otlp.ca_file), 0, 0, false,
	  "CA certificates (PEM) for the collector. Empty: the system's." },
	{ "otlp_timeout", NULL, SET_TIME, AT(outlets.otlp.timeout_ms),
	  10, MINUTE, false,
	  "Timeout of one request to the collector." },
	{ "otlp_keep", NULL, SET_TIME, AT(outlets.otlp.keep_ms),
	  0, DAY, false,
	  "How long treatyd retries sending a span before it drops it." },
	{ "otlp_queue_max", NULL, SET_NUMBER, AT(outlets.otlp.queue_max),
	  1, 1000000, false,
	  "Maximum number of queued spans. Further ones are dropped." },
	{ "otlp_transactions_max", NULL, SET_NUMBER, AT(outlets.otlp.gtx_max),
	  1, 1000000, false,
	  "Maximum number of active transactions that are traced. There is room for 8\n"
	  "branches each on average." },
	{ "webhook_url", NULL, SET_TEXT, AT(outlets.webhook.url), 0, 0, false,
	  "URL that receives a POST when an incident is opened or resolved, and for\n"
	  "each transaction that hangs. Empty: no alerts." },
	{ "webhook_incidents_only", NULL, SET_YES_NO,
	  AT(outlets.webhook.incidents_only), 0, 1, false,
	  "Send only the alerts incident.opened and incident.resolved, and no\n"
	  "transaction.hung or resource.late." },
	{ "webhook_secret_file", NULL, SET_TEXT,
	  AT(outlets.webhook.secret_file), 0, 0, false,
	  "File (mode 0600) with the key that signs alerts (HMAC-SHA256); at least 16\n"
	  "bytes." },
	{ "webhook_ca_file", NULL, SET_TEXT, AT(outlets.webhook.ca_file),
	  0, 0, false,
	  "CA certificates (PEM) for the webhook. Empty: the system's." },
	{ "webhook_timeout", NULL, SET_TIME, AT(outlets.webhook.timeout_ms),
	  10, MINUTE, false,
	  "Timeout of one request to the webhook." },
	{ "webhook_keep", NULL, SET_TIME, AT(outlets.webhook.keep_ms),
	  0, 30 * DAY, false,
	  "How long treatyd retries sending an alert." },
	{ "console_url", NULL, SET_TEXT, AT(outlets.webhook.console_url),
	  0, 0, false,
	  "Public URL of the console, such as https://treaty.example, for links in\n"
	  "alerts and for single sign-on. http_base_path is added if it has no path." },

	{ "registry_url", "Registry for Seata clients", SET_TEXT, AT(registry.url),
	  0, 0, false,
	  "Registry in which the leader lists its Seata listener. Empty: none. One of\n"
	  "nacos://USER@HOST,HOST?namespace=ID&group=NAME, consul://HOST,\n"
	  "etcd://USER@HOST,HOST and redis://HOST/DATABASE; only a HOST is required.\n"
	  "For TLS write nacos+https, consul+https or etcd+https." },
	{ "registry_cluster", NULL, SET_TEXT, AT(registry.cluster), 0, 0, false,
	  "Cluster name that clients look up: the value of their vgroupMapping. It\n"
	  "must differ from that of Seata's own servers." },
	{ "registry_password_file", NULL, SET_TEXT, AT(registry.password_file),
	  0, 0, false,
	  "File (mode 0600) with the password for the registry, or Consul's ACL token.\n"
	  "It is read again at each login." },
	{ "registry_ca_file", NULL, SET_TEXT, AT(registry.ca_file), 0, 0, false,
	  "CA certificates (PEM) for the registry. Empty: the system's." },
	{ "advertise_seata", NULL, SET_TEXT, AT(registry.advertise), 0, 0, false,
	  "Address at which Seata clients reach this node, as tcp://HOST:PORT. Empty:\n"
	  "that of seata_listen, which with a registry must not be a wildcard." },

	{ "store", "Store and cluster", SET_TEXT, AT(store_url), 0, 0, false,
	  "\"sqlite\" for a local store in data_dir, or the URL of a remote store that a\n"
	  "cluster of coordinators can share: postgresql://USER@HOST,HOST/DATABASE,\n"
	  "with libpq's parameters and schema=NAME, or\n"
	  "mysql://USER@HOST,HOST:PORT/DATABASE for MariaDB, MySQL and Galera. treatyd\n"
	  "skips a mysql:// host that replicates from another server, unless the URL\n"
	  "has allow_replica=1." },
	{ "store_password_file", NULL, SET_TEXT, AT(store_password_file), 0, 0,
	  false,
	  "File (mode 0600 or 0440) with the password for the remote store, read for\n"
	  "each new connection. Empty: libpq finds the password, or none is needed." },
	{ "store_timeout", NULL, SET_TIME, AT(store_timeout_ms),
	  100, HOUR, false,
	  "Timeout for connecting to the remote store and for its responses. After\n"
	  "it, treatyd tries the next host, or the same one again." },
	{ "store_accept_loss", NULL, SET_NUMBER, AT(store_accept_loss),
	  0, INT64_MAX, false,
	  "Accept a remote store that has lost its last batches, and with them the\n"
	  "decisions that they held. Set it to the number in treatyd's error message." },
	{ "hold", NULL, SET_NUMBER, AT(hold_s), 0, INT64_MAX, false,
	  "Start on hold, after a snapshot of the store was rolled back. Set it to the\n"
	  "current time in seconds: --hold=$(date +%s). After `treaty hold release`\n"
	  "that value has no effect, so every restore needs a new one."},
	{ "node", NULL, SET_TEXT, AT(node), 0, 0, false,
	  "Name of this node in its cluster. Empty: the host name." },
	{ "advertise_agents", NULL, SET_TEXT, AT(advertise_agents), 0, 0, false,
	  "Address at which agents reach this node, as tcp://HOST:PORT or\n"
	  "tls://HOST:PORT. Empty: the first address of agents_listen, with the host\n"
	  "name in place of 0.0.0.0." },
	{ "advertise_http", NULL, SET_TEXT, AT(advertise_http), 0, 0, false,
	  "URL at which HTTP clients reach this node, as https://HOST:PORT. Empty:\n"
	  "derived from http_listen in the same way." },
	{ "lease", NULL, SET_TIME, AT(lease_ms),
	  500, HOUR, false,
	  "A standby takes over when the leader has not responded for this long." },

	{ "lazy", NULL, SET_TIME, AT(lazy_ms),
	  0, MINUTE, true,
	  "Maximum delay of asynchronous writes: rows that no acknowledgement depends\n"
	  "on." },
	{ "first_id", NULL, SET_NUMBER, AT(core.first_id),
	  0, INT64_MAX / 2, false,
	  "First transaction number of a new, empty store. Keep 0, which picks a\n"
	  "random one, so that the xids of a lost store are never reused." },
	{ "rows_max", NULL, SET_NUMBER, AT(rows_max),
	  1, MANY, true,
	  "Number of pending rows at which a batch is written without waiting\n"
	  "further." },
	{ "busy_poll_us", NULL, SET_NUMBER, AT(busy_poll_us),
	  0, 1000, true,
	  "Microseconds that treatyd polls for the next request before it sleeps. It\n"
	  "polls only while most requests arrive within that time. 0: never." },
	{ "drain", NULL, SET_TIME, AT(drain_ms),
	  0, HOUR, true,
	  "How long treatyd waits for active transactions after SIGTERM." },
	{ "id_block", NULL, SET_NUMBER, AT(core.id_block),
	  1, MANY, false,
	  "Number of ids that one write to the store reserves." },
	{ "wal_pages_max", NULL, SET_NUMBER, AT(store.wal_pages_max),
	  16, 10000000, false,
	  "Size of SQLite's WAL, in 4 KiB pages, that forces a checkpoint." },
	{ "wal_pages_idle", NULL, SET_NUMBER, AT(store.wal_pages_idle),
	  1, 10000000, false,
	  "Size of the WAL, in pages, that triggers a checkpoint when treatyd is\n"
	  "idle." },
};
/* clang-format on */
const size_t n_settings = ARRAY_LEN(settings);

static bool is_named(const char *s, struct bytes name)
{
	size_t k = 0;

	if (strlen(s) != name.len)
		return false;
	while (k < name.len && (s[k] == (char)name.data[k] ||
				(s[k] == '_' && name.data[k] == '-')))
		k++;
	return k == name.len;
}

const struct setting *setting_find(struct bytes name)
{
	for (size_t i = 0; i < n_settings; i++)
		if (is_named(settings[i].name, name))
			return &settings[i];
	return NULL;
}

bool setting_is_removed(struct bytes name)
{
	return is_named("saga_compare_starts", name) ||
	       is_named("seata_hashed_keys_lock_table", name);
}
