package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"treaty.invalid/treaty"
)

type sagaItem struct {
	Name                        string
	Argument                    any
	Undo, Harmless, Wait, Catch bool
	TimeoutMS                   time.Duration `json:"timeout_ms"`
	MaxAttempts                 int           `json:"max_attempts"`
	Replay                      json.RawMessage
	Pivot, Amount               bool
	Bug                         string
	Race                        *sagaItem
}

type sagaCart struct {
	Script     []sagaItem
	Note, Bank string
	Extra      []string
	Timeout    time.Duration
	Deaf       bool
}

// orderSaga returns the saga of ../README.md.
func orderSaga[T any](insertEffect func(context.Context, T, ...any) error) treaty.SagaFunc[T, sagaCart] {
	order := treaty.SagaFunc[T, sagaCart]{Name: "order", Version: 2}
	order.Run = func(flow *treaty.Flow[T], cart sagaCart) (any, error) {
		work := func(ctx context.Context, tx T, name, key string, result *object) (object, error) {
			if err := insertEffect(ctx, tx, flow.XID(), name, cart.Note, treaty.XID(ctx)); err != nil {
				return nil, err
			}
			if name == "nested" {
				_ = flow.Sleep("inside", 0) // the step must fail even so
				return nil, nil
			}
			if cart.Deaf {
				ctx = context.WithoutCancel(ctx)
			}
			response, err := post(ctx, http.DefaultClient, cart.Bank, object{"name": name, "key": key, "result": result})
			answer, _ := response.(object)
			if answer["refuse"] != nil {
				err = treaty.Refuse("NoMoney", "too little")
			} else if answer["fail"] != nil {
				err = errors.New("the bank is down")
			}
			return answer, err
		}
		action := func(name string) treaty.Action[T, object] {
			return func(ctx context.Context, tx T, key string) (object, error) { return work(ctx, tx, name, key, nil) }
		}
		undoOf := func(name string) treaty.Undo[T, object] {
			return func(ctx context.Context, tx T, key string, result *object) error {
				_, err := work(ctx, tx, "undo "+name, key, result)
				return err
			}
		}
		undoable := func(name string) (object, error) { return treaty.Do(flow, name, action(name), undoOf(name)) }
		perform := func(item sagaItem) (any, error) {
			argument, _ := item.Argument.(string)
			label, timeout := strings.TrimSpace(item.Name+" "+argument), item.TimeoutMS*time.Millisecond
			var undo treaty.Undo[T, object]
			if item.Undo {
				undo = undoOf(label)
			}
			if item.Bug != "" {
				return nil, errors.New(item.Bug)
			}
			if item.Race != nil {
				ended, returned := make(chan error), make(chan struct{}, 2)
				// No package can foresee a goroutine that is scheduled late, so only an
				// action that starts after its rival has returned reaches the bank.
				racing := func(ctx context.Context, tx T, key string) (object, error) {
					if len(returned) == 0 {
						<-returned
						return nil, nil
					}
					return action(item.Race.Name)(ctx, tx, key)
				}
				for range 2 {
					go func() {
						_, err := treaty.Do(flow, item.Race.Name, racing, undoOf(item.Race.Name))
						returned <- struct{}{}
						ended <- err
					}()
				}
				return nil, errors.Join(<-ended, <-ended)
			}
			if item.Replay != nil {
				return nil, order.Replay(item.Replay)
			}
			if item.Amount {
				var answer struct{ Amount int }
				err := flow.Wait(item.Name, timeout, &answer)
				return answer.Amount, err
			}
			if item.Wait {
				return treaty.WaitWithUndo(flow, item.Name, timeout, undo)
			}
			return treaty.DoWith(flow, item.Name, treaty.StepOptions{
				Argument: item.Argument, Timeout: timeout, MaxAttempts: item.MaxAttempts, Harmless: item.Harmless,
				PointOfNoReturn: item.Pivot}, action(label), undo)
		}

		if cart.Script != nil {
			results := make([]any, len(cart.Script))
			for i, item := range cart.Script {
				var err error
				if results[i], err = perform(item); err != nil && !item.Catch {
					return nil, err
				} else if err != nil {
					results[i] = fmt.Sprint(err)
				}
			}
			return results, nil
		}

		seat, err := undoable("reserve")
		if err != nil {
			return nil, err
		}
		for _, name := range cart.Extra {
			if _, err := treaty.Do(flow, name, action(name), nil); err != nil {
				return nil, err
			}
		}
		var caught string
		var refusal *treaty.Refusal
		if _, err = undoable("voucher"); errors.As(err, &refusal) {
			caught = refusal.Name + ": " + refusal.Message
			_, err = undoable("charge")
		}
		if err != nil {
			return nil, err
		}
		_ = flow.Sleep("cool-off", 10*time.Millisecond) // ignoring ErrPaused must do no harm
		var answer any
		if err := flow.Wait("confirmed", cart.Timeout*time.Millisecond, &answer); err != nil {
			return nil, err
		}
		if _, err := treaty.PointOfNoReturn(flow, "ship", action("ship")); err != nil {
			return nil, err
		}
		_, err = treaty.Do(flow, "mail", action("mail"), nil)
		return object{"seat": seat, "answer": answer, "version": flow.Version(), "caught": caught}, err
	}
	return order
}
