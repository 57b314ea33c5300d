module treaty.invalid/treaty

go 1.19
