module treaty.invalid/checkout/user

go 1.27.0

require (
	github.com/go-sql-driver/mysql v1.11.0
	treaty.invalid/treaty v0.10.0
)

require filippo.io/edwards25519 v1.2.0 // indirect

replace treaty.invalid/treaty => ../../../../clients/go
