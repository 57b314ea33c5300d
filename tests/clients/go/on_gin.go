package main

// The test service on gin, with the shop. Every call takes gin's own context.

import (
	"bytes"
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"

	"github.com/gin-gonic/gin"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

var (
	router      = newRouter()
	errDeclined = errors.New("declined")
	ownURL      = "http://127.0.0.1:" + os.Getenv("PORT")
	wallet      = &http.Client{Transport: &treaty.Transport{Origins: []string{ownURL}}}
)

func newRouter() *gin.Engine {
	gin.SetMode(gin.ReleaseMode)
	return gin.New()
}

type purchase struct {
	Order, Buyer, Item string
	Price              int
	Decline            bool
}

func ginService() http.Handler {
	client, db := must(treaty.New(treaty.Config{})), openSQL("mysql")
	db.SetMaxOpenConns(40)
	db.SetMaxIdleConns(40)

	for _, path := range []string{"/run", "/stream/run", "/public/run", "/once/run"} {
		router.POST(path, func(c *gin.Context) { serveRun(c, c.Writer, c.Request) })
	}
	router.POST("/required", func(c *gin.Context) { c.JSON(http.StatusOK, gin.H{"xid": treaty.XID(c)}) })
	router.POST("/shop/buy", shopRoute(http.StatusConflict, func(c *gin.Context, p purchase) error {
		return client.RetryWith(c, "buy", treaty.RetryOptions{Attempts: 50}, func(ctx context.Context) error { return buy(ctx, db, p) })
	}))
	router.POST("/shop/pay", shopRoute(http.StatusPaymentRequired, func(c *gin.Context, p purchase) error {
		return changedRow(db.ExecContext(c, "UPDATE items SET n = n - ? WHERE id = ? AND n >= ?", p.Price, p.Buyer, p.Price))
	}))
	router.POST("/shop/top-up", shopRoute(http.StatusNotFound, func(c *gin.Context, p purchase) error {
		return changedRow(db.ExecContext(c, "UPDATE items SET n = n + ? WHERE id = ?", p.Price, p.Buyer))
	}))
	reserveRoute := func(c *gin.Context) {
		var p purchase
		must(0, c.BindJSON(&p))
		if err := reserve(c, db, p); err == errDeclined {
			c.Status(http.StatusPaymentRequired)
		} else if err != nil {
			_ = c.AbortWithError(http.StatusInternalServerError, err)
		}
	}
	router.POST("/shop/reserve", reserveRoute).POST("/shop/pay/reserve", reserveRoute)
	router.POST("/shop/order", shopRoute(http.StatusConflict, func(c *gin.Context, p purchase) error {
		return client.RetryWith(c, p.Order, treaty.RetryOptions{Attempts: 50}, func(ctx context.Context) error {
			response := must(wallet.Do(must(http.NewRequestWithContext(ctx, "POST", ownURL+"/shop/reserve", bytes.NewReader(must(json.Marshal(p)))))))
			if response.Body.Close(); response.StatusCode != http.StatusOK {
				return errDeclined
			}
			return nil
		})
	}))

	mux := http.NewServeMux()
	mux.Handle("/", router)
	mux.Handle("/run", treaty.Middleware(router))
	mux.Handle("/stream/run", treaty.Middleware(router))
	mux.Handle("/once/run", treaty.Middleware(treatysql.NewOnce(db, treaty.MySQL).HandlerWith(router, treaty.OnceOptions{Optional: true})))
	mux.Handle("/required", treaty.RequireXID(router))
	mux.Handle("/shop/pay", treaty.RequireXID(treatysql.NewOnce(db, treaty.MySQL).Handler(router)))
	mux.Handle("/shop/reserve", treaty.RequireXID(router))
	mux.Handle("/shop/pay/reserve", treaty.RequireXID(treatysql.NewOnce(db, treaty.MySQL).Handler(router)))
	return treaty.Public(mux)
}

func shopRoute(declined int, work func(*gin.Context, purchase) error) gin.HandlerFunc {
	return func(c *gin.Context) {
		var p purchase
		if c.BindJSON(&p) != nil {
			return
		}
		switch err := work(c, p); {
		case err == nil:
			c.JSON(http.StatusOK, gin.H{"receipt": rand.Text()})
		case err == errDeclined:
			c.JSON(declined, gin.H{})
		case treaty.IsConflict(err):
			c.JSON(http.StatusLocked, gin.H{})
		default:
			c.JSON(http.StatusInternalServerError, gin.H{"error": err.Error()})
		}
	}
}

func changedRow(result sql.Result, err error) error {
	if err == nil && must(result.RowsAffected()) == 0 {
		return errDeclined
	}
	return err
}

const insertPriced = "INSERT INTO items (id, n) VALUES (?, ?)"

func buy(ctx context.Context, db *sql.DB, p purchase) error {
	must(0, treaty.AfterCommit(ctx, func(ctx context.Context) error {
		return changedRow(db.ExecContext(ctx, insertPriced, p.Order+"-mail", 0))
	}))
	for range 2 { // as after a lost response
		if err := callPay(ctx, p); err != nil {
			return err
		}
	}
	if err := reserve(ctx, db, p); err != nil || !p.Decline {
		return err
	}
	return errDeclined
}

func reserve(ctx context.Context, db *sql.DB, p purchase) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if _, err := tx.Exec(insertPriced, p.Order, p.Price); err != nil {
		return err
	}
	if err := changedRow(tx.Exec("UPDATE items SET n = n - 1 WHERE id = ? AND n > 0", p.Item)); err != nil {
		return err
	}
	return tx.Commit()
}

func callPay(ctx context.Context, p purchase) error {
	request := must(http.NewRequestWithContext(ctx, "POST", ownURL+"/shop/pay", bytes.NewReader(must(json.Marshal(p)))))
	request.Header.Set("Idempotency-Key", "pay")
	response, err := wallet.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		return nil
	case http.StatusPaymentRequired:
		return errDeclined
	case http.StatusLocked:
		return treaty.ErrConflict
	}
	return fmt.Errorf("the wallet answered %s", response.Status)
}
