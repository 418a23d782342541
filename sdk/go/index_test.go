// Secondary indexes. sdk/python/tests/test_indexes.py has the same scenario.

package synod_test

import (
	"fmt"
	"testing"

	synod "github.com/synod-db/synod/sdk/go"
)

func TestAnIndexFindsOldAndNewRowsByEqualityAndRange(t *testing.T) {
	t.Parallel()
	client, table := withTable(t)
	var many synod.Txn
	for number := range 1000 {
		many.Put("t", fmt.Sprintf("old/%03d", number), map[string]any{"owner": "a&b c", "seen": number})
	}
	must(client.Commit(ctx, &many))
	is(t, table.CreateIndex(ctx, "by-owner", "owner", "/seen"), nil)
	is(t, table.CreateIndex(ctx, "by-owner", "seen"), synod.ErrInvalid)
	equal(t, must(table.Indexes(ctx)), []synod.Index{{Name: "by-owner", Fields: []string{"/owner", "/seen"}, Ready: true}})
	is(t, table.Put(ctx, "new", map[string]any{"owner": "a&b c", "seen": 9.5}), nil)
	is(t, table.Put(ctx, "other", map[string]any{"owner": 7}), nil)

	scan := func(options synod.IndexScanOptions) (keys []string) {
		for row, err := range table.ScanIndex(ctx, "by-owner", options) {
			keys = append(keys, must(row, err).Key)
		}
		return keys
	}
	owner := []any{"a&b c"}
	equal(t, len(scan(synod.IndexScanOptions{Equal: owner})), 1001)
	equal(t, scan(synod.IndexScanOptions{Equal: owner, Start: 9, End: 11}), []string{"old/009", "new", "old/010"})
	equal(t, scan(synod.IndexScanOptions{Equal: owner, Reverse: true, Limit: 2}), []string{"old/999", "old/998"})
	equal(t, scan(synod.IndexScanOptions{Equal: owner, Prefix: "n"}), []string{"new"})
	equal(t, scan(synod.IndexScanOptions{Equal: []any{7, nil}}), []string{"other"})

	is(t, table.DropIndex(ctx, "by-owner"), nil)
	is(t, table.DropIndex(ctx, "by-owner"), synod.ErrNotFound)
}
