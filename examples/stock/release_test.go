package main

import (
	"errors"
	"testing"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/datanode/replicatedtest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

var (
	release1 = replicatedtest.Machine("1.0", newOldStore)
	release2 = replicatedtest.Machine("2.0", newStore).WithConfig(func(cfg *replicated.Config) { cfg.DataVersions = dataVersions })
)

func want(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}

func wantCount(t *testing.T, db *replicated.Client, item, want string) {
	t.Helper()
	if got, err := db.Read(t.Context(), table, item, nil); string(got) != want {
		t.Fatalf("%s has the count %q (%v), want %s", item, got, err, want)
	}
}

func TestUpgrade(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	c := replicatedtest.NewCluster(t, release1)
	c.CreateTable(table, 2)
	ctx := t.Context()
	db := c.Client

	// While the version is held, release 2 keeps the old rules, and a rollback works.
	c.HoldDataVersion()
	c.Restart(release2, 1, 2, 3)
	want(t, add(ctx, db, "nut", "1"), replicated.ErrDataVersion)
	c.Restart(release1, 1)
	c.Restart(release2, 1)
	want(t, set(ctx, db, "bolt", "-5"), nil)

	c.ReleaseDataVersion()
	c.AwaitDataVersion(2)
	want(t, add(ctx, db, "nut", "1"), nil)
	want(t, set(ctx, db, "nut", "-5"), replicated.ErrRefused)

	// The replay after a crash applies each write under its own version.
	c.Kill(1, 2, 3)
	c.Start(release2, 1, 2, 3)
	wantCount(t, db, "bolt", "-5")
	wantCount(t, db, "nut", "1")
}

func TestRetireVersion1(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	c := replicatedtest.NewCluster(t, release1)
	c.CreateTable(table, 1)
	want(t, set(t.Context(), c.Client, "bolt", "-5"), nil)
	c.Restart(release2, 1, 2, 3)
	c.AwaitDataVersion(2)
	want(t, add(t.Context(), c.Client, "bolt", "7"), nil)

	release3 := replicatedtest.Machine("3.0", newStore).WithConfig(func(cfg *replicated.Config) {
		cfg.DataVersions = datanode.DataVersions{Lowest: 2, Highest: 2}
	})
	c.Restart(release3, 1, 2, 3)
	wantCount(t, c.Client, "bolt", "2")
}
