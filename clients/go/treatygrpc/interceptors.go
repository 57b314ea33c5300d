// Package treatygrpc passes the xid through gRPC, with the rules of the HTTP middleware.
package treatygrpc

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"treaty.invalid/treaty/internal/scope"
)

// The metadata has the names and values of the HTTP headers.
const (
	xidKey      = "tx-xid"
	seataKey    = "tx_xid"
	queueKey    = "tx-queue"
	conflictKey = "tx-conflict"
	rowKey      = "tx-conflict-row"
	callKey     = "tx-call"
	receiptKey  = "tx-receipt"
)

const (
	holdTime    = 10 * time.Second
	warningsMax = 100
)

// infrastructure matches the methods that are not the application's, and never write.
var infrastructure = regexp.MustCompile(`^/grpc\.(?:health|reflection|channelz)\.`)

// DialOptions returns the given options and the interceptors that send the xid
// of each call's context. Use it only for your own services.
//
// A block waits for each call's status, and rolls back unless each of its
// streams has been read to its end, with the status OK. OK
// without a receipt is an error, and a call whose context is unbound is refused.
func DialOptions(others ...grpc.DialOption) []grpc.DialOption {
	return append(slices.Clip(others), grpc.WithChainUnaryInterceptor(callUnary), grpc.WithChainStreamInterceptor(callStream))
}

// outgoing is a call, which is its scope's work until its status arrives.
type outgoing struct {
	scope    *scope.Scope
	method   string
	isStream bool
	work     *scope.Work
	receipt  *scope.Call
	finished sync.Once
	failure  error // replaces the status OK
}

func startCall(ctx context.Context, method string, isStream bool) (context.Context, *outgoing, error) {
	s := scope.Of(ctx)
	call := &outgoing{scope: s, method: method, isStream: isStream, receipt: scope.ExemptCall(ctx)}
	md, ok := metadata.FromOutgoingContext(ctx) // a copy
	if !ok {
		md = metadata.MD{}
	}
	// Metadata that is forwarded from another call may name another transaction.
	for _, key := range []string{xidKey, seataKey, queueKey, callKey, scope.ReadOnlyMark} {
		md.Delete(key)
	}
	if s.XID != "" {
		if err := scope.CheckXID(s.XID); err != nil {
			return nil, nil, err
		}
		md.Set(xidKey, s.XID)
		md.Set(seataKey, s.XID)
		if s.Queues.Load() {
			md.Set(queueKey, s.XID)
		}
	}
	if !infrastructure.MatchString(method) {
		var err error
		if call.receipt, err = scope.StartCall(ctx, method, method, true); err != nil {
			return nil, nil, err
		} else if call.receipt.Token != "" {
			md.Set(callKey, call.receipt.Token)
		}
		if call.receipt.ReadOnly {
			md.Set(scope.ReadOnlyMark, call.receipt.Token)
		}
	}
	if s.XID != "" {
		// Both fail after the block has ended. The callee can then register no write.
		if isStream {
			call.work, _ = s.StartStream("the stream " + method + " has not been read to its end")
		} else {
			call.work, _ = s.Start("a call to " + method + " is still in flight")
		}
	}
	return metadata.NewOutgoingContext(ctx, md), call, nil
}

// finish takes the call's status, and returns the application's.
func (c *outgoing) finish(err error, trailer metadata.MD) error {
	c.finished.Do(func() {
		marks := scope.Response{Marks: trailer.Get, Conflict: slices.Contains(trailer.Get(conflictKey), c.scope.XID), Succeeded: err == nil}
		for _, row := range trailer.Get(rowKey) {
			marks.Row = row
		}
		if err == nil {
			marks.Receipts = trailer.Get(receiptKey)
		}
		var keys []string
		if keys, c.failure = c.receipt.Check(marks); c.failure == nil {
			c.failure = c.receipt.Hold(keys)
		}
		if err != nil && c.isStream && c.work != nil {
			c.scope.Lose(fmt.Errorf("the stream %s ended with %v", c.method, status.Code(err)))
		}
		c.work.Finish(err)
	})
	if err != nil && c.failure != nil {
		return fmt.Errorf("%v: %w", c.failure, err)
	} else if err != nil {
		return err
	}
	return c.failure
}

func callUnary(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	ctx, call, err := startCall(ctx, method, false)
	if err != nil {
		return err
	}
	var trailer metadata.MD
	err = invoke(ctx, method, request, reply, conn, append(slices.Clip(options), grpc.Trailer(&trailer))...)
	return call.finish(err, trailer)
}

func callStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
	ctx, call, err := startCall(ctx, method, desc.ClientStreams || desc.ServerStreams)
	if err != nil {
		return nil, err
	}
	stream, err := open(ctx, desc, conn, method, options...)
	if err != nil {
		return nil, call.finish(err, nil)
	}
	return &clientStream{stream, call, desc.ServerStreams}, nil
}

type clientStream struct {
	grpc.ClientStream
	call        *outgoing
	manyReplies bool
}

func (s *clientStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	if err == io.EOF || err == nil && !s.manyReplies { // gRPC returns a single reply only after its status
		if failure := s.call.finish(nil, s.Trailer()); failure != nil {
			return failure
		}
	} else if err != nil {
		return s.call.finish(err, s.Trailer())
	}
	return err
}

// Config lists the methods that run in their caller's global transaction. A name
// is "/package.Service/Method", or "/package.Service/" for all of its methods.
// All other methods ignore the xid, and run outside. They can neither read nor write
// for a caller that is in a transaction, except in treaty.Outside.
type Config struct {
	// Join lists the methods that answer FailedPrecondition to a call without an xid.
	Join []string
	// MayJoin lists the methods that run such a call outside.
	MayJoin []string
	// Hold limits the wait of the status OK for uncommitted writes. The default is 10 seconds.
	Hold time.Duration
}

var methodPattern = regexp.MustCompile(`^/[^/*]+/[^/*]*$`)

// ServerOptions returns the given options and, after their interceptors, those
// that bind each handler's context. It panics if config or TREATY_NO_RECEIPTS is invalid.
//
// The status OK is held until the call's writes are committed, and becomes
// Internal if they are not. An error after a lock conflict is marked for the caller's Retry.
func ServerOptions(config Config, others ...grpc.ServerOption) []grpc.ServerOption {
	for _, name := range slices.Concat(config.Join, config.MayJoin) {
		if !methodPattern.MatchString(name) {
			panic(fmt.Errorf("treaty: %q is not of the form /package.Service/Method or /package.Service/", name))
		}
	}
	if _, err := scope.SelectTargets(nil); err != nil {
		panic(err)
	}
	if config.Hold == 0 {
		config.Hold = holdTime
	}
	c := &callee{Config: config, warned: map[string]bool{}}
	return append(slices.Clip(others), grpc.ChainUnaryInterceptor(c.serveUnary), grpc.ChainStreamInterceptor(c.serveStream))
}

type callee struct {
	Config

	mutex  sync.Mutex
	warned map[string]bool
}

func lists(names []string, method string) bool {
	return slices.Contains(names, method) || slices.Contains(names, method[:strings.LastIndex(method, "/")+1])
}

func (c *callee) scopeOf(ctx context.Context, method string) (*scope.Scope, error) {
	s := &scope.Scope{Kind: scope.Request}
	md, _ := metadata.FromIncomingContext(ctx)
	s.Execution = scope.NewExecution(md.Get, method, true)
	values, required := slices.Concat(md.Get(xidKey), md.Get(seataKey)), lists(c.Join, method)
	switch {
	case len(values) == 0 && required:
		return nil, status.Errorf(codes.FailedPrecondition, "%s needs a global transaction, but the call has no tx-xid metadata;"+
			" the caller must be in one, and use Treaty's client interceptor", method)
	case len(values) == 0:
		return s, nil
	case !required && !lists(c.MayJoin, method):
		if s.Execution == nil { // otherwise its writes are noticed
			c.warnOnce(method)
		}
		return s, nil
	}
	for _, xid := range strings.Split(strings.Join(values, ","), ",") {
		xid = strings.Trim(xid, " \t")
		if scope.CheckXID(xid) != nil || s.XID != "" && xid != s.XID {
			return nil, status.Error(codes.FailedPrecondition, "the metadata tx-xid and tx_xid must name one xid, as host:port:number")
		}
		s.XID = xid
	}
	s.Queues.Store(slices.Contains(md.Get(queueKey), s.XID))
	return s, nil
}

func (c *callee) warnOnce(method string) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if !c.warned[method] && len(c.warned) < warningsMax {
		c.warned[method] = true
		log.Printf("treaty: %s got an xid, but is not listed to join, so a rollback will not undo its writes", method)
	}
}

func (c *callee) serve(ctx context.Context, method string, handle func(context.Context) error) error {
	s, err := c.scopeOf(ctx, method)
	if err != nil {
		return err
	} else if s.XID == "" && s.Execution == nil {
		return handle(scope.With(ctx, s))
	}
	_ = s.CannotJoin() // it has not read yet
	succeeded := false
	defer func() { // also after a panic, for the status of a recovery interceptor
		s.EndExecution(c.Hold)
		if !succeeded {
			s.NoteThrown() // an outer interceptor may answer with OK
		}
		if mark := s.Mark(nil); mark != "" {
			_ = grpc.SetTrailer(ctx, metadata.Pairs(mark, s.Execution.Token))
		}
		if receipt := s.Receipt(http.StatusOK, ""); succeeded && receipt != "" {
			_ = grpc.SetTrailer(ctx, metadata.Pairs(receiptKey, receipt))
		} else if s.ReportsConflict(!succeeded) {
			marks := metadata.Pairs(conflictKey, s.XID)
			if row := s.Row(); row != "" {
				marks.Set(rowKey, row)
			}
			_ = grpc.SetTrailer(ctx, marks) // fails only if the call has ended
		}
	}()
	err = handle(scope.With(ctx, s))
	if refusal := s.Refusal(); refusal != nil { // the handler's own status must not leave either
		log.Print(refusal)
		return status.Error(codes.Internal, refusal.Error())
	} else if err != nil {
		s.NoteError(err)
		return err
	}
	err = s.Settle(c.Hold)
	if s.EndExecution(0); err != nil {
		// The cause stays in the log, because an SQL error may hold private data.
		log.Printf("treaty: failing %s in %s: %v; commit before responding", method, s.XID, err)
		return status.Errorf(codes.Internal, "the call's work in %s is still open or has failed; roll back, and see the service's log", s.XID)
	}
	succeeded = true
	return nil
}

func (c *callee) serveUnary(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (reply any, err error) {
	err = c.serve(ctx, info.FullMethod, func(ctx context.Context) (err error) {
		reply, err = handle(ctx, request)
		return err
	})
	return reply, err
}

func (c *callee) serveStream(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	return c.serve(stream.Context(), info.FullMethod, func(ctx context.Context) error {
		return handle(server, &serverStream{stream, ctx, info.IsServerStream})
	})
}

type serverStream struct {
	grpc.ServerStream
	ctx         context.Context
	manyReplies bool
}

func (s *serverStream) Context() context.Context { return s.ctx }

func (s *serverStream) SendMsg(message any) error {
	if refusal := scope.Of(s.ctx).Refusal(); refusal != nil {
		return refusal
	} else if !s.manyReplies { // a single reply reports success
		scope.Of(s.ctx).Close()
	}
	return s.ServerStream.SendMsg(message)
}
