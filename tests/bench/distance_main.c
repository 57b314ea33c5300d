/*
 * distance PORT DELAY_US: the relay of distance.h as a program. It prints its own
 * port, and then the count of round trips for each line of its input.
 */

#include "tests/bench/distance.h"

#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv)
{
	static struct distance d;
	char line[16];

	if (argc != 3)
		return fputs("usage: distance PORT DELAY_US\n", stderr), 2;
	d.target_port = (int)strtol(argv[1], NULL, 10);
	d.delay_us = strtol(argv[2], NULL, 10);
	distance_start(&d);
	(void)setvbuf(stdout, NULL, _IOLBF, 0);
	printf("%d\n", d.port);
	while (fgets(line, sizeof line, stdin))
		printf("%lu\n", d.round_trips);
	return 0;
}
