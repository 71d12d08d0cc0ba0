package cluster_test

import (
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestCreateWaitsForTheAbilitiesOfANewCluster(t *testing.T) {
	t.Parallel()
	b := begin(t, 1)
	table, created := newTable(b, 1, 1), make(chan error, 1)
	table.Schema.Version = 1
	go func() { created <- b.CreateTable(t.Context(), table) }()
	select {
	case err := <-created:
		t.Fatalf("the creation has not waited: %v", err)
	case <-time.After(200 * time.Millisecond):
	}
	startFakeDatanode(t, b.client, 2, metasrvpb.Ability_ABILITY_ALTER)
	if err := <-created; err != nil {
		t.Fatal(err)
	}
}
