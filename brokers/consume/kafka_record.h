#ifndef CONSUME_KAFKA_RECORD_H
#define CONSUME_KAFKA_RECORD_H

/* Turns a Kafka record into an event. */

#include "brokers/consume/event.h"

#include <librdkafka/rdkafka.h>

/* E_NOMEM. */
MUST_CHECK int kafka_record_read(struct treaty_event *e,
				 const rd_kafka_message_t *m);

#endif
