#ifndef RELAY_RABBITMQ_H
#define RELAY_RABBITMQ_H

/* The headers of librabbitmq. Version 0.12 moved them to rabbitmq-c/, and the
 * old names print a deprecation warning. */

#if __has_include(<rabbitmq-c/amqp.h>)
#include <rabbitmq-c/amqp.h>
#include <rabbitmq-c/framing.h>
#include <rabbitmq-c/ssl_socket.h>
#include <rabbitmq-c/tcp_socket.h>
#else
#include <amqp.h>
#include <amqp_framing.h>
#include <amqp_ssl_socket.h>
#include <amqp_tcp_socket.h>
#endif

#endif
