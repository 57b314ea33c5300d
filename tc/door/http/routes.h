#ifndef TC_DOOR_HTTP_ROUTES_H
#define TC_DOOR_HTTP_ROUTES_H

/*
 * Which functions serve which path. Inside of the http door only.
 */

#include "tc/auth/role.h"
#include "tc/door/http/api.h"

/* The request is there: answer it, or ask the core. */
typedef enum http_verdict http_serve_fn(const struct http_api *api,
					struct http_call *call,
					struct http_answer *answer,
					struct request *request);

/* The core's reply is there: answer, or ask for the next thing. */
typedef enum http_verdict http_reply_fn(const struct http_api *api,
					struct http_call *call,
					const struct reply *reply,
					struct http_answer *answer,
					struct request *request);

/* The core's reply has not come in time: answer what is known. */
typedef void http_give_up_fn(const struct http_call *call,
			     struct http_answer *answer);

struct http_route {
	const char *method;
	const char *pattern;     /* see target_matches(); …?: has a query */
	bool any_host;           /* probes name us by any address */
	enum auth_action action; /* what one must be allowed to do */
	http_serve_fn *serve;
	http_reply_fn *reply;     /* NULL: http_replied() */
	http_give_up_fn *give_up; /* NULL: what was asked may be done, or not */
	bool here;                /* a standby answers it itself */
	bool waits_for_store; /* its response shows what may not be durable yet */
	bool form;            /* it changes nothing, and its body is no JSON */
};

#define HTTP_LOADING                                                           \
	"transactions are still being loaded; try again in a moment"

extern const struct http_route http_routes[];
extern const size_t http_n_routes;

/* ---- who serves, by file ---- */

/* http/events.c */
http_serve_fn http_events;
/* http/find/export.c */
http_serve_fn http_export_transactions, http_export_audit;
/* http/find/search.c */
http_serve_fn http_search;
/* http/oidc.c */
http_serve_fn http_login_methods, http_oidc_begin, http_oidc_callback;
http_give_up_fn http_oidc_give_up;
/* http/openapi.c */
http_serve_fn http_openapi;

/* http/route/action.c */
http_serve_fn http_retry, http_resume, http_resolve;
/* http/route/agent.c */
http_serve_fn http_agents, http_agent_count;
/* http/route/audit.c */
http_serve_fn http_audit;
/* http/route/batch.c */
http_serve_fn http_batch;
http_reply_fn http_batched;
http_give_up_fn http_batch_give_up;
/* http/route/branch.c */
http_serve_fn http_branch;
http_reply_fn http_branched;
/* http/route/dead_letter.c */
http_serve_fn http_letters, http_letter_replay, http_letter_forgo;
/* http/route/group.c */
http_serve_fn http_group, http_group_move;
/* http/route/hold.c */
http_serve_fn http_hold, http_hold_release;
http_reply_fn http_hold_released;
/* http/route/job.c */
http_serve_fn http_job_create, http_job_start, http_job_cancel, http_job_list,
	http_job_show, http_job_results;
/* http/route/key.c */
http_serve_fn http_application_list, http_key_list, http_key_create,
	http_key_drop;
/* http/route/list.c */
http_serve_fn http_list;
/* http/route/blocker.c */
http_serve_fn http_blockers;
/* http/route/lock.c */
http_serve_fn http_locks, http_waits, http_victim;
http_reply_fn http_victim_said;
/* http/route/login.c */
http_serve_fn http_login, http_logout, http_me, http_password;
/* http/route/machine.c */
http_serve_fn http_machine_put, http_machine_list, http_machine_show,
	http_machine_drop;
http_reply_fn http_machine_said;
/* http/route/message.c */
http_serve_fn http_message, http_message_submit, http_message_abort,
	http_message_reserve, http_message_cancel, http_message_list,
	http_message_show;
http_reply_fn http_message_said;
/* http/route/operate.c */
http_serve_fn http_stop, http_forgo, http_delete, http_release;
/* http/route/probe.c */
http_serve_fn http_setup;
http_serve_fn http_health, http_ready, http_stats, http_metrics, http_trend,
	http_incidents, http_unfinished;
/* http/route/queue.c */
http_serve_fn http_queue;
/* http/route/saga.c */
http_serve_fn http_saga_start, http_saga_list, http_saga_show,
	http_saga_forward, http_saga_compensate, http_saga_skip;
http_serve_fn http_saga_complete, http_saga_refuse; /* …/saga_answer.c */
http_reply_fn http_saga_started, http_saga_shown, http_saga_moved;
/* http/route/seata.c */
http_serve_fn http_seata_cluster, http_seata_watch;
http_give_up_fn http_seata_watched;
/* http/route/show.c */
http_serve_fn http_show;
/* http/route/token.c */
http_serve_fn http_token_list, http_token_add, http_token_set, http_token_drop;
/* http/route/topic.c */
http_serve_fn http_subscribe, http_unsubscribe, http_topic_list;
http_reply_fn http_topic_said;
/* http/route/tx.c */
http_serve_fn http_begin, http_report, http_work, http_commit, http_rollback;
http_reply_fn http_begun;
/* http/route/user.c */
http_serve_fn http_user_list, http_user_add, http_user_set, http_user_drop;
/* http/route/webhook.c */
http_serve_fn http_webhook_test;
http_reply_fn http_webhook_tested;

#endif
