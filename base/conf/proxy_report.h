#ifndef BASE_CONF_PROXY_REPORT_H
#define BASE_CONF_PROXY_REPORT_H

/*
 * How `treaty doctor` asks treaty-proxy for its safeguards, on a client's own connection.
 *
 * It sets treaty_xid to PROXY_REPORT_XID, which is no xid. A server does not know the variable,
 * and a proxy refuses the value, with a message such as:
 *
 *   treaty-proxy has strict=yes wait_keys=no serves=yes version_columns=*.version;
 *
 * `serves` says whether it runs phase two for the connection's database.
 * If so, `detector_lacks` follows it, with the answer of at_resource_detector_lacks().
 * On PostgreSQL, `inherits=yes` says that the proxy has INHERITS_WAITING_READS.
 * `fails_over=yes` says that its URL of the database lists several hosts.
 * `connected=no` says that it has no connection to its coordinator.
 * `data_columns=LIST;` comes before `version_columns`, unless it is empty.
 * A message without the final semicolon was cut.
 */

#define PROXY_REPORT_XID    "settings?"
#define PROXY_REPORT_PREFIX "treaty-proxy has "

#endif
