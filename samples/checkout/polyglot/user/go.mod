module treaty.invalid/checkout/user

go 1.19

require (
	github.com/go-sql-driver/mysql v1.8.1
	treaty.invalid/treaty v0.9.0
)

require filippo.io/edwards25519 v1.1.0 // indirect

replace treaty.invalid/treaty => ../../../../clients/go
