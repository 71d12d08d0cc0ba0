package frontend_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/internal/fulldisk"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Each case frees full disks of the table big. The table small must then take writes again.
func TestFullDisksCanBeFreed(t *testing.T) {
	suite.SlowE2E(t)
	for name, c := range map[string]struct {
		nodes int
		free  func(*system)
	}{
		"expiry": {2, func(s *system) {
			s.exec("ALTER TABLE big COMMENT 'ttl=10s'")
			const count = "SELECT COUNT(*) FROM big"
			for left := s.query(count); left != "0"; left = s.query(count) {
				s.eventually("some of "+left+" rows expire", func() bool { return s.query(count) != left })
			}
		}},
		"truncate": {2, func(s *system) { s.exec("TRUNCATE TABLE big") }},
		"move":     {1, moveBigTable},
		"drop_after_a_restart_without_a_reserve": {1, func(s *system) {
			r := s.stopDatanode(1)
			if os.WriteFile(filepath.Join(r.dir, "filler"), make([]byte, 40<<20), 0o600) == nil {
				s.t.Fatal("the disk is not full")
			}
			s.startDatanode(1, r.addr, r.dir)
			s.exec("DROP TABLE big")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			// Each case has its own process, which -cpu 1 of the race detector would not limit.
			if runtime.GOMAXPROCS(0) > 1 {
				t.Parallel()
			}
			fulldisk.RunWithMounts(t, func(t *testing.T) {
				s := startOnFullDisks(t, c.nodes)
				c.free(s)
				s.eventually("all disks have space", func() bool { return s.fullDisks() == 0 })
				s.exec("INSERT INTO small VALUES (2)")
				if got := s.query("SELECT COUNT(*) FROM small"); got != "2" {
					t.Errorf("the other table has %s rows", got)
				}
			})
		})
	}
}

func moveBigTable(s *system) {
	rows := s.query("SELECT COUNT(*) FROM big")
	s.startDatanode(2, "127.0.0.1:0", s.t.TempDir())
	s.eventually("the node is live", func() bool { return s.live() == 3 })
	resp, err := s.client.Cluster().StartProcedure(s.t.Context(), &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{
		MigrateRegion: &metasrvpb.MigrateRegion{RegionId: uint64(metasrv.NewRegionID(metasrv.FirstTableID, 0))},
	}})
	if err != nil {
		s.t.Fatal(err)
	}
	if err := s.client.AwaitProcedure(s.t.Context(), resp.GetProcedure()); err != nil || s.query("SELECT COUNT(*) FROM big") != rows {
		s.t.Errorf("the move has not kept %s rows: %v", rows, err)
	}
}

// startOnFullDisks fills the disks of all nodes with rows of equal times.
func startOnFullDisks(t *testing.T, nodes int) *system {
	var disks []string
	for range nodes {
		disks = append(disks, fulldisk.Mount(t, 40))
	}
	s := startSystem(&system{t: t, defaultTimes: true, dirs: disks}, nodes)
	s.exec("CREATE TABLE big (k VARCHAR(20), ts DATETIME, v TEXT, PRIMARY KEY (k, ts))")
	s.exec("CREATE TABLE small (k INT PRIMARY KEY)")
	s.exec("INSERT INTO small VALUES (1)")
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	var stored atomic.Int64
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for batch := 0; ctx.Err() == nil; batch++ {
			var body bytes.Buffer
			for i := range 200 {
				fmt.Fprintf(&body, "big,k=%d-%d v=\"%0900d\" 1700000000000000000\n", i, batch, 0)
			}
			request, _ := http.NewRequestWithContext(ctx, http.MethodPost, s.http+"/write?db=public", &body)
			if resp, err := http.DefaultClient.Do(request); err == nil {
				resp.Body.Close()
				if resp.StatusCode == http.StatusNoContent {
					stored.Add(1)
				}
			}
		}
	})
	for s.fullDisks() < nodes { // a slow machine needs minutes
		before := stored.Load()
		s.eventually("the disks take rows, or are full", func() bool { return stored.Load() > before || s.fullDisks() == nodes })
	}
	return s
}

// fullDisks counts the datanodes that have given up their reserve.
func (s *system) fullDisks() (n int) {
	for _, r := range s.nodes {
		if _, err := os.Stat(filepath.Join(r.dir, "RESERVE")); err != nil {
			n++
		}
	}
	return n
}
