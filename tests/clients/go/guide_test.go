//go:build ignore

// The script check runs these tests beside the guide's examples.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/gin-gonic/gin"
	"gorm.io/gorm"

	"treaty.invalid/treaty"
	"treaty.invalid/treaty/treatysql"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func dsn(variable string) string {
	u := must(url.Parse(os.Getenv(variable)))
	return fmt.Sprintf("%s@tcp(%s)%s", u.User, u.Host, u.Path)
}

func TestGORMWritesInTheBarriersTransaction(t *testing.T) {
	admin, db, mux := must(sql.Open("mysql", dsn("MYSQL_URL"))), must(openGORM(dsn("MYSQL_PROXY_URL"))), http.NewServeMux()
	must(admin.Exec("CREATE TABLE wallet (id varchar(20) PRIMARY KEY, balance int, frozen int)"))
	must(admin.Exec("INSERT INTO wallet VALUES ('alice', 70, 0)"))
	must(0, serveWallet(context.Background(), mux, db))
	mux.Handle("/refuse", treatysql.NewBarrier(must(db.DB()), treaty.MySQL).Handler(treaty.Participant[*sql.Tx]{
		Try: func(ctx context.Context, tx *sql.Tx, call *treaty.Call) (any, error) {
			must(move(db, -1, 1)(ctx, tx, call))
			return nil, treaty.Refuse("SoldOut", "")
		},
		Action: func(ctx context.Context, _ *sql.Tx, _ *treaty.Call) (any, error) {
			return nil, db.WithContext(ctx).Table("wallet").Where("id = 'alice'").Update("frozen", gorm.Expr("frozen + 1")).Error
		},
	}))
	for _, c := range [][2]string{
		{"/refuse?gid=gorm0&op=try", "409 70 0"},
		{"/refuse?gid=gorm0&op=action", "500 70 0"},
		{"/wallet?gid=gorm1&op=try", "200 40 30"},
		{"/wallet?gid=gorm1&op=try", "200 40 30"},
		{"/wallet?gid=gorm2&op=try", "200 10 60"},
		{"/wallet?gid=gorm3&op=try", "409 10 60"},
		{"/wallet?gid=gorm1&op=confirm", "200 10 30"},
		{"/wallet?gid=gorm2&op=cancel", "200 40 0"},
		{"/wallet?gid=gorm3&op=cancel", "200 40 0"},
	} {
		response, balance, frozen := httptest.NewRecorder(), 0, 0
		mux.ServeHTTP(response, httptest.NewRequest("POST", c[0]+"&trans_type=tcc&branch_id=1", strings.NewReader(`{"account": "alice", "amount": 30}`)))
		must(0, admin.QueryRow("SELECT balance, frozen FROM wallet").Scan(&balance, &frozen))
		if got := fmt.Sprint(response.Code, balance, frozen); got != c[1] {
			t.Fatalf("%s: got %s, expected %s", c[0], got, c[1])
		}
	}
}

func TestGinGivesAReceiptOnlyForAHandlerThatSucceeds(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	answer := func(c *gin.Context) { c.JSON(http.StatusOK, gin.H{}) }
	router := gin.New()
	router.Use(gin.RecoveryWithWriter(nil), receipts)
	router.NoRoute(answer)
	router.POST("/ok", answer)
	router.POST("/login", func(c *gin.Context) { c.AbortWithStatusJSON(http.StatusOK, gin.H{}) }, answer)
	router.POST("/error", func(c *gin.Context) { _ = c.Error(errors.New("failed")) }, answer)
	router.POST("/late-panic", answer, func(*gin.Context) { panic("failed") })
	for _, path := range []string{"/ok", "/login", "/error", "/late-panic", "/missing"} {
		response, request := httptest.NewRecorder(), httptest.NewRequest("POST", path, nil)
		request.Header.Set("TX-XID", "tc:1:1")
		request.Header.Set("TX-Call", "w0123456789abcdef")
		treaty.Public(treaty.RequireXID(router)).ServeHTTP(response, request)
		if receipt := response.Result().Header.Get("TX-Receipt"); response.Code != http.StatusOK || (receipt != "") != (path == "/ok") {
			t.Errorf("%s: got %d with the receipt %q", path, response.Code, receipt)
		}
	}
}
