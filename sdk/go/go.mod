module github.com/synod-db/synod/sdk/go

go 1.27
