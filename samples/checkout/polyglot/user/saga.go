package main

import (
	"context"
	"database/sql"
	"errors"

	"treaty.invalid/treaty"
)

// deductStep is the wallet's part in the checkout saga: it takes the amount, or gives it back.
func deductStep(ctx context.Context, tx *sql.Tx, call *treaty.Call) (any, error) {
	var d deduction
	if call.Decode(&d) != nil || d.Amount < 0 {
		return nil, treaty.Refuse("BadAmount", "an amount of at least 0 is required")
	}
	if call.Op == "compensate" {
		d.Amount = -d.Amount
	}
	var balance int64
	err := tx.QueryRowContext(ctx, "SELECT balance FROM wallet WHERE user_id = ? FOR UPDATE", d.User).Scan(&balance)
	if errors.Is(err, sql.ErrNoRows) || err == nil && balance < d.Amount {
		return nil, treaty.Refuse("NoMoney", "balance too low")
	}
	if err == nil {
		_, err = tx.ExecContext(ctx, "UPDATE wallet SET balance = balance - ? WHERE user_id = ?", d.Amount, d.User)
	}
	return nil, err
}
