package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/go-sql-driver/mysql"

	"treaty.invalid/treaty"
)

type step struct {
	Do, Name, XID, URL, Hook, Local, DB, Check, Note string
	Work                                             []string
	Remaining                                        bool

	Method         string
	Checks         bool
	New            bool
	Attempts       int
	Batch          int
	CancelMS       time.Duration `json:"cancel_ms"`
	Steps          []step
	Statements     []string
	Text           string
	Values         [][2]string
	Delivery       treaty.Delivery
	Deliveries     []treaty.Delivery
	Body           any
	Data           any
	Definition     any
	Input          any
	TimeoutMS      time.Duration `json:"timeout_ms"`
	WaitMS         time.Duration `json:"wait_ms"`
	LockKeys       []treaty.Lock `json:"lock_keys"`
	BusinessKey    string        `json:"business_key"`
	IdempotencyKey string        `json:"idempotency_key"`
}

var (
	errApplication = errors.New("the application failed")
	serviceHooks   = sync.OnceValue(openHooks)
	caller         = &http.Client{Transport: &treaty.Transport{Origins: strings.Split(os.Getenv("PEERS"), ",")}}
)

type run struct {
	client  *treaty.Client
	tasks   sync.WaitGroup
	mutex   sync.Mutex
	results []any
}

func serveRun(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	defer func() { // as a router's recovery middleware does
		if cause := recover(); cause == errDeclined {
			reply(w, object{"declined": true})
		} else if cause != nil {
			panic(cause)
		}
	}()
	var request struct {
		Steps    []step
		Status   int
		Throws   bool
		Declines bool
		Client   struct {
			CoordinatorURL []string `json:"coordinator_url"`
			Token          string
			RetryMS        time.Duration `json:"retry_ms"`
		}
	}
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		panic(err)
	}
	w.Header().Set("Content-Type", "application/json")
	options, streams := request.Client, r.URL.Path == "/stream/run"
	if streams {
		fmt.Fprint(w, " ")
		w.(http.Flusher).Flush()
	}
	config := treaty.Config{CoordinatorURL: strings.Join(options.CoordinatorURL, ","), Token: options.Token, RetryTime: options.RetryMS * time.Millisecond}
	answer, err := runSteps(ctx, config, request.Steps)
	switch {
	case err != nil && request.Throws && streams:
		panic(http.ErrAbortHandler)
	case err != nil && request.Declines:
		panic(errDeclined)
	case err != nil && request.Throws:
		w.WriteHeader(http.StatusInternalServerError)
	case request.Status != 0:
		w.WriteHeader(request.Status)
	}
	reply(w, answer)
}

// runSteps returns the body of a response, and the error that it describes.
func runSteps(ctx context.Context, config treaty.Config, steps []step) (object, error) {
	client, err := treaty.New(config)
	run := &run{client: client, results: []any{}}
	if err == nil {
		defer client.Close()
		err = run.steps(ctx, steps)
		run.tasks.Wait()
	}
	return object{"results": run.results, "error": describe(err)}, err
}

func (r *run) steps(ctx context.Context, steps []step) error {
	for _, s := range steps {
		if err := r.step(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) push(result any, err error) error {
	if result == "" {
		result = nil
	}
	if err == nil {
		r.mutex.Lock()
		defer r.mutex.Unlock()
		r.results = append(r.results, result)
	}
	return err
}

func (r *run) step(ctx context.Context, s step) error {
	timeout := s.TimeoutMS * time.Millisecond
	enter := func(ctx context.Context, xid string) error {
		r.push(xid, nil)
		return r.steps(ctx, s.Steps)
	}
	waiting := treaty.WaitingStep{Name: "confirmed", XID: s.XID, BusinessKey: s.BusinessKey, Machine: "order"}
	switch s.Do {
	case "xid":
		return r.push(treaty.XID(ctx), nil)
	case "bind":
		return r.steps(treaty.WithXID(ctx, ""), s.Steps)
	case "transaction":
		options := treaty.TxOptions{Timeout: timeout, New: s.New, BusinessKey: s.BusinessKey}
		body := func(ctx context.Context) error { return enter(ctx, treaty.XID(ctx)) }
		if s.Attempts == 0 {
			return r.client.TransactionWith(ctx, s.Name, options, body)
		}
		if s.CancelMS > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, s.CancelMS*time.Millisecond)
			defer cancel()
		}
		return r.client.RetryWith(ctx, s.Name, treaty.RetryOptions{TxOptions: options, Attempts: s.Attempts}, body)
	case "commit":
		return r.client.Commit(ctx, s.XID, 0)
	case "fail":
		return errApplication
	case "catch":
		_ = r.steps(ctx, s.Steps)
		return nil
	case "outside":
		return r.steps(treaty.Outside(ctx), s.Steps)
	case "unbound":
		return r.steps(context.Background(), s.Steps)
	case "task":
		r.tasks.Go(func() { _ = r.steps(ctx, s.Steps) })
		return nil
	case "leave_open":
		tx := must(openSQL("postgresql").BeginTx(context.WithoutCancel(ctx), nil))
		for _, statement := range s.Statements {
			must(tx.ExecContext(ctx, statement))
		}
		return nil
	case "sleep":
		time.Sleep(s.WaitMS * time.Millisecond)
		return nil
	case "call":
		return r.push(callStep(ctx, caller, s))
	case "sql":
		return serviceHooks()[s.Hook].run(ctx, s.Local, s.Statements)
	case "query":
		return r.push(serviceHooks()[s.Hook].runQuery(ctx, s))
	case "tcc":
		var result any
		err := r.client.TCC(ctx, treaty.TCC{URL: s.URL, Data: s.Data, Locks: s.LockKeys}, &result)
		return r.push(result, err)
	case "saga":
		state, err := r.client.StartSaga(ctx, treaty.Saga{
			Definition: s.Definition, Input: s.Input, BusinessKey: s.BusinessKey, Wait: s.WaitMS * time.Millisecond})
		return r.push(object{"xid": state.XID, "status": state.Status}, err)
	case "publish":
		return r.push(r.client.Publish(ctx, treaty.Message{Name: s.Name, Deliveries: s.Deliveries, IdempotencyKey: s.IdempotencyKey, BusinessKey: s.BusinessKey}))
	case "complete":
		return r.client.CompleteStep(ctx, waiting, s.Data)
	case "refuse":
		return r.client.RefuseStep(ctx, waiting, "Declined", "no thanks")
	case "on_commit":
		switch s.Name {
		case "start":
			return r.client.StartSagaOnCommit(ctx, treaty.Saga{Definition: s.Definition, Input: s.Input, BusinessKey: s.BusinessKey})
		case "complete":
			return r.client.CompleteStepOnCommit(ctx, waiting, s.Data)
		}
		return r.client.RefuseStepOnCommit(ctx, waiting, "Declined", "no thanks")
	case "cancel":
		return r.client.CancelMessage(ctx, s.XID, treaty.CancelOptions{Remaining: s.Remaining})
	case "send":
		return r.client.Send(ctx, s.Delivery)
	case "message":
		return senders[s.DB](ctx, r.client, treaty.Message{Name: s.Name, Deliveries: s.Deliveries, Check: s.Check, Timeout: timeout, BusinessKey: s.BusinessKey}, s.Note, s.Work, enter)
	}
	return fmt.Errorf("unknown step %q", s.Do)
}

func describe(err error) object {
	if err == nil {
		return nil
	}
	described := object{"kind": "other", "code": nil, "xid": nil, "text": err.Error()}
	for kind, target := range map[string]error{
		"rolled_back": treaty.ErrRolledBack, "unknown": treaty.ErrUnknown, "unavailable": treaty.ErrUnavailable,
		"conflict": treaty.ErrConflict, "rejected": treaty.ErrRejected, "refused": treaty.ErrRefused, "application": errApplication,
	} {
		if errors.Is(err, target) {
			described["kind"] = kind
		}
	}
	var (
		own *treaty.Error
		pg  interface{ SQLState() string }
		my  *mysql.MySQLError
	)
	switch {
	case errors.As(err, &own):
		described["code"], described["xid"] = own.Code, own.XID
	case errors.As(err, &pg):
		described["kind"], described["code"] = "database", pg.SQLState()
	case errors.As(err, &my):
		described["kind"], described["code"] = "database", fmt.Sprint(my.Number)
	}
	return described
}
