module treaty.invalid/fleet

go 1.19

require treaty.invalid/treaty v0.9.0

replace treaty.invalid/treaty => ../../../clients/go
