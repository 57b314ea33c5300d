#ifndef TC_CLI_COMMAND_MONITOR_AGENT_H
#define TC_CLI_COMMAND_MONITOR_AGENT_H

/* What treaty status shows of agents. */

struct cli;

/* Prints the resources without an agent, and the participants that are not healthy. Returns
 * an exit status. */
int print_agent_trouble(struct cli *c);

#endif
