#include "tc/host/environment.h"

#include "tc/host/setting.h"

#include <ctype.h>
#include <fnmatch.h>

#define PREFIX       "TREATY_"
#define PREFIX_LEN   (sizeof PREFIX - 1)
#define NAME_SIZE    128
#define DISTANCE_MAX 3 /* edits between a name and a suggested setting */

/* fnmatch() patterns for "name=value", in lower case and without the prefix. */
static const char *const other_uses[] = {
	"config=*",
	/* The command treaty, libtreaty, the packages and `treaty run`. */
	"server=*",
	"token=*",
	"token_file=*",
	"ca_file=*",
	"cert=*",
	"key=*",
	"key_file=*",
	"tls_ca_file=*",
	"tls_cert_file=*",
	"tls_key_file=*",
	"xid=*",
	"compat=*",
	"coordinator_url=*",
	"outside=*",
	"proxy_*",
	"database_*",
	"direct_*",
	"mysql_cnf_*",
	/* Kubernetes sets these for each Service named treaty or treaty-…. */
	"*service_host=*",
	"*service_port=*",
	"*service_port_*=*",
	"*port=tcp://*",
	"*port_[0-9]*_tcp*=*",
};

/* The Levenshtein distance; `name` is shorter than NAME_SIZE. */
static size_t edit_distance(struct bytes name, const char *setting)
{
	size_t row[NAME_SIZE];

	for (size_t k = 0; k <= name.len; k++)
		row[k] = k;
	for (const char *p = setting; *p; p++) {
		size_t diagonal = row[0]++;

		for (size_t k = 1; k <= name.len; k++) {
			size_t replaced =
				diagonal + (name.data[k - 1] != (uint8_t)*p);
			size_t moved =
				1 + (row[k] < row[k - 1] ? row[k] : row[k - 1]);

			diagonal = row[k];
			row[k] = replaced < moved ? replaced : moved;
		}
	}
	return row[name.len];
}

static const char *most_similar_setting(struct bytes name)
{
	size_t least = DISTANCE_MAX + 1;
	const char *best = "none";

	for (size_t i = 0; i < n_settings; i++) {
		size_t distance = edit_distance(name, settings[i].name);

		if (distance < least && 2 * distance < name.len) {
			least = distance;
			best = settings[i].name;
		}
	}
	return best;
}

static void warn_if_unknown(const char *entry)
{
	const struct bytes variable = { (const uint8_t *)entry,
					strcspn(entry, "=") };
	char lower[NAME_SIZE] = "";
	struct bytes name = { (const uint8_t *)lower, 0 };

	for (size_t i = 0; entry[PREFIX_LEN + i] && i < NAME_SIZE - 1; i++)
		lower[i] = (char)tolower((unsigned char)entry[PREFIX_LEN + i]);
	name.len = strcspn(lower, "=");
	if (setting_find(name))
		return;
	for (size_t i = 0; i < ARRAY_LEN(other_uses); i++)
		if (fnmatch(other_uses[i], lower, 0) == 0)
			return;
	LOG_WARN("unknown environment variable is ignored; check its spelling",
		 LOG_B("variable", variable),
		 LOG_S("similar_setting", most_similar_setting(name)));
}

void environment_warn_of_unknown(char *const env[])
{
	for (; *env; env++)
		if (strncmp(*env, PREFIX, PREFIX_LEN) == 0)
			warn_if_unknown(*env);
}
