package hashreport

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestEachHashIsSentOnce(t *testing.T) {
	var q Queue
	var hashes []*metasrvpb.ReplicaHash
	for id := range uint64(maxHashes + 5) {
		hashes = append(hashes, &metasrvpb.ReplicaHash{ReplicaId: id, LogSequence: 7})
	}
	wantSent := func(counts ...int) {
		t.Helper()
		for _, want := range counts {
			if got := len(q.Next(hashes).Finished); got != want {
				t.Errorf("the report has %d hashes, want %d", got, want)
			}
		}
	}
	wantSent(maxHashes, 5, 0)
	hashes[3].LogSequence++
	wantSent(1, 0)
}
