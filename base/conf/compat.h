#ifndef BASE_CONF_COMPAT_H
#define BASE_CONF_COMPAT_H

/*
 * Refuses a TREATY_COMPAT with which a program asks for an old release's behaviour.
 * Such a program must not silently get another.
 *
 * Whatever only runs phase two ignores the variable, or rows would stay locked.
 */

#define COMPAT_VARIABLE "TREATY_COMPAT"

/* The sentence with which a program refuses to start. NULL if the variable is unset, blank or
 * 0.9, which names the behaviour that Treaty has. The packages have the same rule. */
const char *compat_refusal(void);

#endif
