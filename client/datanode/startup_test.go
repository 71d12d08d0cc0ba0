package datanode

import (
	"context"
	"errors"
	"flag"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/startup"
)

func TestOnlyANewFolderWaitsForItsID(t *testing.T) {
	t.Setenv(startup.EnvAdvertiseAddr, "[127.0.0.1]:4001")
	t.Setenv(startup.EnvName, "db-0")
	var cfg Config
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	cfg.RegisterFlags(flags)
	flags.String("name", "", "") // a released program may have such a flag
	if err := errors.Join(flags.Parse([]string{"-id", "auto", "-dir", t.TempDir(), "-metasrv", "127.0.0.1:1"}), cfg.Validate()); err != nil {
		t.Fatal(err)
	}
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := cfg.Prepare(stopped); !errors.Is(err, context.Canceled) {
		t.Fatalf("a new folder: %v", err)
	}
	folder, err := OpenFolder(cfg.Dir, 7, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	if _, err := cfg.Prepare(stopped); err != nil || cfg.ID != 7 || cfg.Addr != "127.0.0.1:4001" || cfg.Labels["name"] != "db-0" || cfg.Labels["auto-id"] != "true" {
		t.Errorf("the folder of node 7: %+v, %v", cfg, err)
	}
}

func TestEndpointsOfMetactlDoNotRedirectANode(t *testing.T) {
	t.Setenv(startup.EnvEndpoints, "env:1")
	for _, c := range []struct{ args, name, want string }{
		{"put key value", "", "127.0.0.1:3002"},
		{"-id 1", "", "127.0.0.1:3002"},
		{"-id 1", "db-0", "env:1"},
		{"-id auto", "", "env:1"},
		{"-id auto -metasrv flag:1", "", "flag:1"},
		{"-metasrv flag:1 -id auto", "db-0", "flag:1"},
	} {
		t.Setenv(startup.EnvName, c.name)
		var cfg Config
		flags := flag.NewFlagSet("", flag.ContinueOnError)
		cfg.RegisterFlags(flags)
		if err := flags.Parse(strings.Fields(c.args)); err != nil || strings.Join(cfg.Metasrv.Endpoints, ",") != c.want {
			t.Errorf("%+v: got %v, %v", c, cfg.Metasrv.Endpoints, err)
		}
	}
}

// largeStore has the replica of a world in many regions.
type largeStore struct {
	*world
	regions map[metasrv.RegionID]bool
}

func (s largeStore) Regions() []metasrv.RegionID { return slices.Sorted(maps.Keys(s.regions)) }

// BenchmarkCatchUpRequest describes 100,000 replicas that no leader has reached.
func BenchmarkCatchUpRequest(b *testing.B) {
	w := &world{state: ReplicaState{ID: 2, Assignment: Assignment{Role: followerRole, Config: configWith(1, 1, inSync())}}}
	store := largeStore{w, map[metasrv.RegionID]bool{}}
	for id := range metasrv.RegionID(100_000) {
		store.regions[id] = true
	}
	m := NewManager(ManagerConfig{Store: store, Heartbeats: w, Leases: w})
	defer m.Close()
	m.started.Store(true)
	for b.Loop() {
		if got := len(m.CatchUpRequest().GetUnconfirmedRegionIds()); got != unconfirmedPerLeader {
			b.Fatalf("%d regions", got)
		}
	}
}
