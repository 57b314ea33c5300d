/*
 * A wallet in C++ on cpp-httplib and MariaDB, for script/cxx_service.py. Each route throws at
 * another place if its `amount` is no number. One thread serves the outer routes, so each
 * request meets whatever the one before has left.
 *
 * usage: service COORDINATOR DATABASE_PORT USER PASSWORD DATABASE PORT INNER_PORT [THREADS]
 */

#include <treaty/call.h>
#include <treaty/msg.h>
#include <treaty/mysql.h>
#include <treaty/sqlite.h>
#include <treaty/tcc.h>

#include <httplib.h>

#include <atomic>
#include <functional>
#include <memory>
#include <thread>

namespace
{

using httplib::Headers;
using httplib::Request;
using httplib::Response;
using std::string;

char **arguments;
treaty *t;
std::atomic<bool> hook_throws;

void must(int rc)
{
	if (rc != TREATY_OK)
		throw std::runtime_error(treaty_last_error());
}

struct Database {
	MYSQL *mysql = mysql_init(nullptr);
	treaty_at *at = nullptr;

	Database()
	{
		mysql_real_connect(mysql, "127.0.0.1", arguments[3],
				   arguments[4], arguments[5],
				   std::stoi(arguments[2]), nullptr, 0);
		must(treaty_at_wrap_mysql(t, mysql, nullptr, &at));
	}

	~Database()
	{
		treaty_mysql_close(mysql);
	}
};

Database &database()
{
	thread_local Database mine;
	return mine;
}

int run(const string &sql)
{
	return treaty_at_exec(database().at, sql.c_str(), nullptr, 0, nullptr);
}

/* Takes a fee first, so an exception has something to undo. */
int debit(const string &amount)
{
	must(run("UPDATE wallet SET balance = balance - 1 WHERE id = 1"));
	return run("UPDATE wallet SET balance = balance - " +
		   std::to_string(std::stoi(amount)) + " WHERE id = 1");
}

using Work = std::function<int()>;

int transaction(Work work)
{
	treaty_begin_options o = {};

	o.size = sizeof o;
	o.name = "pay";
	o.timeout_ms = 600000;
	return treaty_retry(
		t, &o, 1, [](treaty_tx *, void *f) { return (*(Work *)f)(); },
		&work);
}

const char *get_header(void *headers, const char *name)
{
	const auto found = ((Headers *)headers)->find(name);

	return found == ((Headers *)headers)->end() ? nullptr
						    : found->second.c_str();
}

void put_header(void *headers, const char *name, const char *value)
{
	((Headers *)headers)->emplace(name, value);
}

const char *get_and_throw(void *, const char *)
{
	throw std::out_of_range("no such header");
}

void put_and_throw(void *, const char *, const char *)
{
	throw std::length_error("too many headers");
}

using Handler = std::function<int(const string &amount)>;

void route(httplib::Server &server, const char *path, treaty_route kind,
	   Handler handler)
{
	server.Post(path, [=](const Request &request, Response &response) {
		treaty_tx *tx;
		int status;

		must(treaty_serve_start(t, kind, "POST", path, get_header,
					(void *)&request.headers, &tx));
		try {
			status = handler(request.get_param_value("amount"))
					 ? 409
					 : 200;
			response.body =
				status == 200 ? "paid" : treaty_last_error();
		} catch (const std::exception &e) {
			status = 500;
			response.body = e.what();
		}
		response.status = treaty_serve_end(tx, status, put_header,
						   &response.headers);
	});
}

int call_debit(const string &amount, treaty_header_put put = put_header,
	       treaty_header_get get = get_header)
{
	httplib::Client client("127.0.0.1", std::stoi(arguments[7]));
	Headers headers;
	treaty_call *call;

	client.set_read_timeout(90);
	must(treaty_call_start(t, "POST", "/debit", put, &headers, &call));
	auto response = client.Post(("/debit?amount=" + amount).c_str(),
				    headers, "", "text/plain");
	must(treaty_call_end(call, response ? response->status : 0, get,
			     response ? &response->headers : nullptr));
	return response && response->status == 200 ? TREATY_OK : 1;
}

/* Runs `work`, and passes over its exception. */
int swallow(Work work)
{
	try {
		return work();
	} catch (const std::exception &) {
		return TREATY_OK;
	}
}

/* Cancels a thread in a transaction once it has debited and gone on to `then`. */
int cancel_in(Work then)
{
	std::atomic<bool> has_debited(false), has_returned(false);
	std::thread worker([&] {
		transaction([&] {
			debit("30");
			has_debited = true;
			for (;;)
				then();
			return TREATY_OK;
		});
		has_returned = true;
	});

	while (!has_debited)
		std::this_thread::yield();
	std::this_thread::sleep_for(std::chrono::milliseconds(50));
	pthread_cancel(worker.native_handle());
	worker.join();
	return has_returned ? TREATY_OK : 1;
}

/* ---- TCC: try holds the amount, and the others count their calls ---- */

int on_try(void *, treaty_tcc *, void *amount)
{
	return run("UPDATE calls SET held = held + " +
		   std::to_string(std::stoi(*(string *)amount)));
}

treaty_tcc_outcome count(const string &column)
{
	const string sql =
		"UPDATE calls SET " + column + " = " + column + " + 1";

	if (getenv("CALLBACKS_THROW"))
		throw std::runtime_error("the card's provider is down");
	/* A native write is right here, even on a thread that is in treaty_commit(). */
	return mysql_query(database().mysql, sql.c_str()) ? TREATY_TCC_RETRY
							  : TREATY_TCC_DONE;
}

void register_callbacks()
{
	treaty_tcc_action card = {};
	treaty_msg_producer shop = {};
	treaty_msg_consumer mail = {};
	const string dsn = string("mysql://") + arguments[3] + ":" +
			   arguments[4] + "@127.0.0.1:" + arguments[2] + "/" +
			   arguments[5];

	card.size = sizeof card;
	card.on_try = on_try;
	card.on_confirm = [](void *, treaty_tcc *) {
		return count("confirms");
	};
	card.on_cancel = [](void *, treaty_tcc *) { return count("cancels"); };
	must(treaty_tcc_register(t, "card", &card, nullptr));
	shop.size = sizeof shop;
	shop.dsn = dsn.c_str();
	must(treaty_barrier_create_mysql(database().mysql, nullptr));
	must(treaty_msg_producer_add(t, "shop", &shop, nullptr));
	mail.size = sizeof mail;
	mail.on_message = [](void *, treaty_delivery *) {
		return count("mails") == TREATY_TCC_DONE ? TREATY_MSG_DONE
							 : TREATY_MSG_RETRY;
	};
	must(treaty_msg_consumer_add(t, "mail", &mail, nullptr));
	must(treaty_hook_add(
		t,
		[](void *, const treaty_hook_event *e) {
			if (hook_throws && e->step == TREATY_STEP_COMMIT &&
			    e->after)
				throw std::runtime_error("no metrics");
			return 0;
		},
		nullptr));
}

int debit_with_message(const string &amount)
{
	treaty_msg_options o = {};
	treaty_msg_delivery d = {};
	treaty_msg *m;

	o.size = sizeof o;
	o.producer = "shop";
	o.timeout_ms = 600000;
	d.size = sizeof d;
	d.to = "mail";
	must(treaty_msg_prepare(t, &o, &m));
	const std::unique_ptr<treaty_msg, void (*)(treaty_msg *)> owner(
		m, treaty_msg_free);
	must(treaty_msg_add(m, &d, nullptr));
	return treaty_msg_local_mysql(
		m, database().mysql,
		[](void *text, MYSQL *) { return debit(*(string *)text); },
		(void *)&amount);
}

/* SQLite refuses to close a connection that has a statement left. */
int read_rows(const string &amount)
{
	sqlite3 *db;

	sqlite3_open(":memory:", &db);
	swallow([&] {
		return treaty_sqlite3_exec(
			db, ("SELECT '" + amount + "'").c_str(),
			[](void *, int, char **row, char **) {
				return std::stoi(row[0]);
			},
			nullptr, nullptr);
	});
	return treaty_sqlite3_close(db);
}

void add_routes(httplib::Server &server)
{
	const auto in_transaction = [&](const char *path, Handler work) {
		route(server, path, TREATY_ROUTE_PUBLIC, [=](const string &a) {
			return transaction([&] { return work(a); });
		});
	};
	const auto plain = [&](const char *path, Handler handler) {
		route(server, path, TREATY_ROUTE_PUBLIC, handler);
	};

	in_transaction("/pay", debit);
	in_transaction("/order", [](const string &a) { return call_debit(a); });
	in_transaction("/nested", [](const string &a) {
		return swallow(
			[&] { return transaction([&] { return debit(a); }); });
	});
	in_transaction("/unread", [](const string &a) {
		return swallow([&] {
			return call_debit(a, put_header, get_and_throw);
		});
	});
	in_transaction("/unsent", [](const string &a) {
		swallow([&] { return call_debit(a, put_and_throw); });
		return debit(a);
	});
	in_transaction("/card", [](const string &a) {
		must(debit("9"));
		return swallow([&] {
			return treaty_tcc_try(t, "card", nullptr, (void *)&a);
		});
	});
	in_transaction("/rows", read_rows);
	in_transaction("/hook", [](const string &a) {
		hook_throws = true;
		return debit(a);
	});
	plain("/fallback", [](const string &a) {
		swallow([&] { return transaction([&] { return debit(a); }); });
		return transaction([&] { return debit("30"); });
	});
	plain("/outside", [](const string &a) {
		treaty_tx *outside = nullptr;

		swallow([&] {
			return transaction([&] {
				must(treaty_outside(t, &outside));
				return std::stoi(a);
			});
		});
		const int rc = run("UPDATE wallet SET balance = 0");
		treaty_release(outside);
		return rc;
	});
	plain("/message", debit_with_message);
	plain("/cancel-asleep",
	      [](const string &) { return cancel_in([] { return pause(); }); });
	plain("/cancel-busy", [](const string &) {
		return cancel_in([] {
			int status;

			treaty_status(t, treaty_current_xid(t), &status);
			debit("0");
			pthread_testcancel();
			return TREATY_OK;
		});
	});
	server.Post("/start", [](const Request &, Response &) {
		treaty_tx *tx;

		treaty_serve_start(t, TREATY_ROUTE_JOINS, "POST", "/start",
				   get_and_throw, nullptr, &tx);
	});
}

void serve(httplib::Server &server, const char *port)
{
	server.new_task_queue = [] { return new httplib::ThreadPool(1); };
	server.listen("127.0.0.1", std::stoi(port));
}

} // namespace

int main(int argc, char **argv)
{
	httplib::Server outer, inner;
	treaty_options o;

	arguments = argv;
	treaty_options_init(&o, sizeof o);
	o.address = argv[1];
	o.application = "wallet";
	o.commit_wait_ms = o.rollback_wait_ms = 90000;
	if (argc > 8)
		o.threads = std::stoi(argv[8]);
	must(treaty_open(&t, &o));
	register_callbacks();
	add_routes(outer);
	outer.Post("/stop", [&](const Request &, Response &) {
		outer.stop();
		inner.stop();
	});
	route(inner, "/debit", TREATY_ROUTE_JOINS, [](const string &a) {
		return swallow(
			[&] { return transaction([&] { return debit(a); }); });
	});
	std::thread second([&] { serve(inner, argv[7]); });
	serve(outer, argv[6]);
	second.join();
	/* It fails if an exception has left a call counted as running. */
	return treaty_close(t) == TREATY_OK ? 0 : 1;
}
