#ifndef TC_HOST_ENVIRONMENT_H
#define TC_HOST_ENVIRONMENT_H

/*
 * Reports TREATY_… variables that nothing reads, which are probably misspelt
 * settings. They are no error, because other programs may use the prefix.
 */

/* Logs a warning for each, without its value. `env` ends with NULL. */
void environment_warn_of_unknown(char *const env[]);

#endif
