module treaty.invalid/treaty

go 1.27.0
