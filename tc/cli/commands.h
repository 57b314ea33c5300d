#ifndef TC_CLI_COMMANDS_H
#define TC_CLI_COMMANDS_H

/*
 * All commands, by the file that has them; cli.c says what they are called.
 */

#include "tc/cli/options.h"

/* The exit code comes back. */
typedef int command_fn(struct cli *c, const struct args *a);

/* command/agent.c */
command_fn command_agent_list, command_agent_show;

/* command/api_token.c */
command_fn command_token_list, command_token_create, command_token_set,
	command_token_revoke;

/* command/at_check.c */
command_fn command_at_check;

/* capture/ */
command_fn command_at_install, command_at_uninstall, command_at_resolve;
command_fn command_at_drain;

/* command/database_id.c */
command_fn command_database_init, command_database_rename,
	command_database_adopt;

/* doctor/doctor.c */
command_fn command_doctor;

/* purge/purge.c */
command_fn command_database_purge;

/* command/find/ */
command_fn command_find, command_export_transactions, command_export_audit;
/* command/audit.c */
command_fn command_audit;

/* command/bench.c */
command_fn command_bench;

/* command/complete.c */
command_fn command_complete;

/* command/completion.c */
command_fn command_completion;

/* command/key.c */
command_fn command_key_list, command_key_create, command_key_revoke;

/* command/list.c */
command_fn command_list, command_message_list, command_saga_list;
/* What "tx list --in-doubt" does. */
int list_in_doubt(struct cli *c);

/* command/lock.c */
command_fn command_lock_list, command_lock_waits, command_lock_release;

/* command/login.c */
command_fn command_login, command_password, command_logout, command_whoami;

/* command/machine.c */
command_fn command_machine_list, command_machine_show, command_machine_put,
	command_machine_drop;

/* command/message.c */
command_fn command_message_dead, command_message_replay,
	command_message_give_up, command_message_cancel;

/* command/operate.c */
command_fn command_steer, command_decide;

/* command/resolve.c */
command_fn command_resolve;

/* command/run.c */
command_fn command_run;
command_fn command_dev;
command_fn command_proxy;
command_fn command_agent_run;

/* command/saga.c */
command_fn command_saga_show, command_saga_start, command_saga_forward,
	command_saga_compensate, command_saga_skip;
/* command/saga_answer.c */
command_fn command_saga_complete, command_saga_refuse;

/* command/show.c */
command_fn command_show, command_message_show;

/* command/monitor/incident.c */
command_fn command_incidents, command_lock_blockers;
/* command/status.c */
command_fn command_status, command_ping;

/* command/top.c */
command_fn command_top;

/* command/topic.c */
command_fn command_topic_list, command_topic_subscribe,
	command_topic_unsubscribe;

/* command/user.c */
command_fn command_user_list, command_user_add, command_user_set,
	command_user_remove;

/* command/watch.c */
command_fn command_watch;

/* command/group.c */
command_fn command_group_list, command_group_move;
/* command/webhook.c */
command_fn command_webhook_test;

/* command/operator/hold.c */
command_fn command_hold_show, command_hold_release;
/* command/operator/job.c */
command_fn command_job_list, command_job_show, command_job_results,
	command_job_watch, command_job_cancel;

/* store/backup.c */
command_fn command_store_backup, command_store_restore;

/* store/check.c */
command_fn command_store_check;

/* store/compact.c */
command_fn command_store_compact;

/* store/copy.c */
command_fn command_store_copy;
command_fn command_store_unseal;

/* store/dump.c */
command_fn command_store_dump;

#endif
