module treaty.invalid/fleet

go 1.27.0

require treaty.invalid/treaty v0.10.0

replace treaty.invalid/treaty => ../../../clients/go
