#ifndef TESTS_FAKES_SAMPLE_H
#define TESTS_FAKES_SAMPLE_H

#include <stdlib.h>

/* OFFSET=n moves a test's sample, so that CI tries another one in later series. */
static inline unsigned sample_offset(void)
{
	const char *text = getenv("OFFSET");

	return text ? (unsigned)strtoul(text, NULL, 10) : 0;
}

#endif
