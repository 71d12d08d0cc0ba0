package prometheustest

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
)

var (
	prometheusPath = flag.String("prometheus", "", "the Prometheus program")
	binDir         = flag.String("bin", "", "the folder with metasrv and tsdb")
	duration       = flag.Duration("duration", 5*time.Minute, "how long Prometheus scrapes")

	poller = testwait.Poller{Timeout: 3 * time.Minute, Interval: time.Second}
)

const fromRegions = " FROM information_schema.partitions WHERE table_name = 'prometheus'"

func check(t *testing.T, err error) {
	if err != nil {
		t.Helper()
		t.Fatal(err)
	}
}

func TestSamplesEqualThroughSplitAndFailover(t *testing.T) {
	if *prometheusPath == "" {
		t.Skip("run make prometheus")
	}
	s := startSystem(t)
	p := startPrometheus(t, s.Frontends[0].HTTP)
	p.scrape(s.Members...)
	for _, step := range []func(){s.awaitRows, s.split, s.killRegionLeader} {
		step()
		before := s.rows()
		time.Sleep(*duration / 3)
		poller.Until(t, "more rows arrive", func() bool { return s.rows() > before })
	}
	p.scrape()
	poller.Until(t, "all series are stale", func() bool { return !p.isScraping() })
	want := p.samples()
	// After a timeout, the comparison names the missing samples.
	for end := time.Now().Add(poller.Timeout); s.rows() < len(want) && time.Now().Before(end); {
		time.Sleep(poller.Interval)
	}
	got := storedSamples(t, s.db)
	want.checkIn(t, "tsdb", got)
	got.checkIn(t, "Prometheus", want)

	var series, stale, nans int
	check(t, s.db.QueryRow("SELECT COUNT(DISTINCT series) FROM prometheus").Scan(&series))
	check(t, s.db.QueryRow("SELECT COUNT(*) FROM prometheus WHERE special = 'stale'").Scan(&stale))
	check(t, s.db.QueryRow("SELECT COUNT(*) FROM prometheus WHERE special = 'NaN'").Scan(&nans))
	t.Logf("%d series, %d stale markers, %d NaNs; %s samples were sent again", series, stale, nans, p.remoteCounter("samples_retried_total"))
	var scraped int
	check(t, s.db.QueryRow("SELECT COUNT(DISTINCT instance) FROM prometheus WHERE metric = 'up' AND value = 1").Scan(&scraped))
	if scraped != len(s.Members) || stale < series {
		t.Errorf("%d members were scraped; want all, and a stale marker for each series", scraped)
	}
	for _, name := range []string{"samples_failed_total", "metadata_failed_total"} {
		if n := p.remoteCounter(name); n != "0" {
			t.Errorf("%s is %s", name, n)
		}
	}
}

type system struct {
	*local.Cluster
	t      *testing.T
	client *client.Client
	db     *sql.DB
}

func startSystem(t *testing.T) *system {
	bin := local.Binaries{Metasrv: filepath.Join(*binDir, "metasrv"), TSDB: filepath.Join(*binDir, "tsdb")}
	c, err := local.New(t.TempDir(), bin, local.ClusterSize{Members: 3, Datanodes: 3, Frontends: 1})
	check(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			for _, p := range c.Processes() {
				t.Logf("%s:\n%s", p.Name, p.Tail())
			}
		}
		c.Kill()
	})
	check(t, c.StartAll(t.Context()))
	s := &system{Cluster: c, t: t}
	s.client, err = client.New(client.Config{Endpoints: c.Endpoints()})
	check(t, err)
	t.Cleanup(func() { s.client.Close() })
	s.db, err = c.Frontends[0].OpenDB("public")
	check(t, err)
	t.Cleanup(func() { s.db.Close() })
	return s
}

// rows returns the number of stored samples, or 0 if the table can't be read.
func (s *system) rows() (n int) {
	_ = s.db.QueryRow("SELECT COUNT(*) FROM prometheus").Scan(&n)
	return n
}

func (s *system) awaitRows() {
	poller.Until(s.t, "the table has rows", func() bool { return s.rows() > 0 })
}

// firstRegion waits until all replicas are in sync, and returns a region and its leader's node.
func (s *system) firstRegion() (region metasrv.RegionID, leader uint64) {
	poller.Until(s.t, "all replicas are in sync", func() bool { return local.AllReplicasInSync(s.t.Context(), s.client) })
	check(s.t, s.db.QueryRow("SELECT region_id, leader_node_id"+fromRegions).Scan(&region, &leader))
	return region, leader
}

func (s *system) split() {
	ctx, cancel := context.WithTimeout(s.t.Context(), poller.Timeout)
	defer cancel()
	region, _ := s.firstRegion()
	rows, began := s.rows(), time.Now()
	poller.Until(s.t, "metasrv has a split key", func() bool {
		procedure, err := s.client.SplitRegion(ctx, region)
		if errors.Is(err, metasrv.ErrNotReady) {
			return false
		}
		check(s.t, err)
		check(s.t, s.client.AwaitProcedure(ctx, procedure))
		return true
	})
	s.t.Logf("split region %s with %d rows in %s", region, rows, time.Since(began).Round(time.Millisecond))
	s.awaitTwoRegions("table_rows > ?", 0)
}

// killRegionLeader kills a datanode for good, so that the comparison reads the other replicas.
func (s *system) killRegionLeader() {
	region, leader := s.firstRegion()
	s.Datanodes[slices.IndexFunc(s.Datanodes, func(d *local.Datanode) bool { return d.ID == leader })].Process.Kill()
	began := time.Now()
	s.awaitTwoRegions("leader_node_id <> ?", leader)
	s.t.Logf("killed datanode %d, the leader of region %s: failover within %s", leader, region, time.Since(began).Round(time.Second))
}

func (s *system) awaitTwoRegions(condition string, argument uint64) {
	poller.Until(s.t, "two regions have "+condition, func() bool {
		var n int
		check(s.t, s.db.QueryRow("SELECT COUNT(*)"+fromRegions+" AND "+condition, argument).Scan(&n))
		return n == 2
	})
}
