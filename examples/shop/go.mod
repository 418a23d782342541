module shop

go 1.27

require github.com/synod-db/synod/sdk/go v0.0.0

replace github.com/synod-db/synod/sdk/go => ../../sdk/go
