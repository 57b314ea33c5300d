// Package treaty is the Go client of Treaty, a coordinator of distributed
// transactions. It uses the coordinator's HTTP API and the standard library alone.
//
// A [context.Context] carries the global transaction:
//
//   - [Client.Transaction] begins one and decides it.
//   - [Transport] passes it on to other services, and [RequireXID] receives it.
//   - The packages treatysql and treatypgx tie SQL to it, so that Treaty can undo
//     the writes (AT mode), through treaty-proxy or with capture in PostgreSQL.
//   - [Client.TCC] and [Client.Send] add branches to it.
//
// [Client.StartSaga], [Client.Publish] and [Barrier.Send] need no global
// transaction. [Barrier.Handler] serves TCC, saga and message participants.
//
// A failed call is not always a rollback: check for [ErrUnknown] before you run
// a business operation again.
package treaty
