package nodefault_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/examples/tsdb/internal/nodefault"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/links"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var (
	measure  = flag.Bool("measure", false, "measure the faults, which takes minutes of real time")
	loadTime = flag.Duration("load", 0, "how long to run full load without faults")
)

const (
	regions = 6
	// keys is the number of keys that reaches all regions.
	keys = 40
)

// database is a member, three datanodes behind proxies, and a table, all with default settings.
type database struct {
	*local.Cluster
	t      *testing.T
	links  *links.ProxyNetwork
	client *replicated.Client
	// kv is the path of examples/kv, or "" for the example database.
	kv string
}

func (d *database) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func start(t *testing.T, engine string) *database {
	d := &database{t: t, links: links.New()}
	t.Cleanup(d.links.Close)
	bin, err := suite.Programs("metasrv", engine)
	d.check(err)
	binaries := local.Binaries{Metasrv: filepath.Join(bin, "metasrv"), TSDB: filepath.Join(bin, "tsdb")}
	d.Cluster, err = local.New(t.TempDir(), binaries, local.ClusterSize{Members: 1, Datanodes: 3, Frontends: 1})
	d.check(err)
	t.Cleanup(d.Kill)
	d.check(d.StartMember(d.Members[0]))
	if engine == "kv" {
		d.kv = filepath.Join(bin, "kv")
		d.links.RegisterProcess("frontend", os.Getpid())
	} else {
		d.check(d.StartFrontend(d.Frontends[0], "--auto-partitions", fmt.Sprint(regions)))
		d.links.RegisterProcess("frontend", d.Frontends[0].Process.PID())
	}
	for _, n := range d.Datanodes {
		n.DialAddr, err = d.links.StartProxy(fmt.Sprint(n.ID), n.Addr)
		d.check(err)
		d.startNode(n)
	}
	d.client, err = replicated.NewClient(client.Config{Endpoints: d.Endpoints()})
	d.check(err)
	t.Cleanup(func() { _ = d.client.Close() })
	d.check(d.Wait(t.Context(), "datanodes", func() bool { return local.CountLiveDatanodes(t.Context(), d.client.Metasrv()) == 3 }))
	if d.kv != "" {
		d.check(d.client.CreateTable(t.Context(), frontend.KeyValueTable("t", regions, 3)))
	}
	d.check(d.Wait(t.Context(), "a write", func() bool { return d.write(1) == nil }))
	return d
}

func (d *database) startNode(n *local.Datanode) {
	var err error
	id := fmt.Sprint(n.ID)
	if d.kv == "" {
		err = d.StartDatanode(n)
	} else {
		n.Process, err = local.Start(d.Dir, "kv-"+id, d.kv, nil,
			"-id", id, "-dir", n.Dir, "-addr", n.DialAddr, "-listen", n.Addr, "-metasrv", d.Endpoints()[0], "serve")
	}
	d.check(err)
	d.links.RegisterProcess(id, n.Process.PID())
}

// write writes to all regions at once. Each key gets about 20 bytes for each unit of size.
func (d *database) write(size int) error {
	if d.kv != "" {
		var writes errgroup.Group
		for key := range keys {
			writes.Go(func() error {
				_, err := d.client.Write(d.t.Context(), "t", fmt.Sprint(key), make([]byte, 20*size))
				return err
			})
		}
		return writes.Wait()
	}
	var lines bytes.Buffer
	for row := range keys * size {
		fmt.Fprintf(&lines, "t,k=%d v=1\n", row)
	}
	return d.post(lines.Bytes())
}

// post writes line protocol to the example database.
func (d *database) post(lines []byte) error {
	resp, err := http.Post("http://"+d.Frontends[0].HTTP+"/write?db=public", "text/plain", bytes.NewReader(lines))
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusNoContent {
		err = errors.New(resp.Status)
	}
	return errors.Join(err, resp.Body.Close())
}

// names reports whether the health status has a problem of the given kind about node 1.
func (d *database) names(kind string) bool {
	resp, _ := d.client.Metasrv().Cluster().GetHealth(d.t.Context(), &metasrvpb.GetHealthRequest{})
	isNode := func(s *metasrvpb.ProblemSubject) bool { return s.GetKind() == "node" && s.GetId() == "1" }
	return slices.ContainsFunc(resp.GetDetails(), func(p *metasrvpb.Problem) bool {
		return p.GetKind() == kind && slices.ContainsFunc(p.GetSubjects(), isNode)
	})
}

// target returns node 1, with a region that it leads.
func (d *database) target() nodefault.Target {
	route, err := client.NewRouteCache(d.client.Metasrv()).Get(d.t.Context(), frontend.TableName("t"))
	d.check(err)
	n, led := d.Datanodes[0], slices.IndexFunc(route.Regions, func(r client.Region) bool { return r.Leader.NodeID == 1 })
	if led < 0 {
		d.t.Fatalf("node 1 leads no region: %+v", route.Regions)
	}
	return nodefault.Target{
		Datanode: n, Links: d.links, Name: "1", Peers: []string{"2", "3"}, Frontends: []string{"frontend"}, Region: route.Regions[led].ID,
		Restart: func() { d.startNode(n) }, ExpectCrash: func() {},
	}
}

// outage returns the time until writes to all regions succeed within 0.5 s again, for 5 s in a row.
func (d *database) outage(began time.Time) (lasted time.Duration) {
	for time.Since(began) < min(lasted+5*time.Second, 2*time.Minute) {
		sent := time.Now()
		if d.write(1) != nil || time.Since(sent) > 500*time.Millisecond {
			lasted = time.Since(began)
		}
		time.Sleep(100 * time.Millisecond)
	}
	return lasted
}

// TestFaults measures the table in docs/guarantees.md.
func TestFaults(t *testing.T) {
	if !*measure {
		t.Skip("make node-faults runs it")
	}
	for _, engine := range []string{"kv", "tsdb"} {
		for _, fault := range nodefault.All() {
			t.Run(engine+"/"+fault.Name, func(t *testing.T) { measureFault(t, start(t, engine), fault) })
		}
	}
}

func measureFault(t *testing.T, d *database, fault nodefault.Fault) {
	const maxUnnamed = 30 * time.Second
	maxOutage := 15 * time.Second
	if fault.Kind == "storage_slow" {
		maxOutage = time.Minute
	}
	d.outage(time.Now()) // warms up
	undo, err := fault.Inject(d.target())
	d.check(err)
	began, named := time.Now(), make(chan time.Duration)
	go func() {
		for !d.names(fault.Kind) && time.Since(began) < maxUnnamed {
			time.Sleep(200 * time.Millisecond)
		}
		named <- time.Since(began)
	}()
	outage, unnamed := d.outage(began), <-named
	t.Logf("written again after %.1f s, named after %.1f s", outage.Seconds(), unnamed.Seconds())
	if outage == 0 || outage > maxOutage || unnamed >= maxUnnamed {
		t.Errorf("want an outage of at most %s, and %s within %s\n%s", maxOutage, fault.Kind, maxUnnamed, d.Members[0].Tail())
	}
	d.check(undo())
	d.check(d.Wait(t.Context(), "the node is back in sync", func() bool { return local.AllReplicasInSync(t.Context(), d.client.Metasrv()) }))
}

// TestLoadAloneSuspectsNobody runs both databases at full load, beside a busy loop on each core.
func TestLoadAloneSuspectsNobody(t *testing.T) {
	if *loadTime == 0 {
		t.Skip("make node-faults runs it")
	}
	databases := []*database{start(t, "kv"), start(t, "tsdb")}
	databases[0].keepCoresBusy()
	var clients sync.WaitGroup
	var written [2]atomic.Int64
	for i := range 32 {
		clients.Go(func() {
			for began := time.Now(); time.Since(began) < *loadTime; {
				if databases[i%2].write(100) == nil {
					written[i%2].Add(1)
				}
			}
		})
	}
	clients.Wait()
	for i, d := range databases {
		t.Logf("%d writes to all regions", written[i].Load())
		if d.wantNobodyBlamed(); written[i].Load() == 0 {
			t.Error("no write has succeeded")
		}
	}
}

func TestWritesToManyRegionsSuspectNobody(t *testing.T) {
	if !*measure {
		t.Skip("make node-faults runs it")
	}
	d := start(t, "tsdb")
	d.keepCoresBusy()
	var lines []byte
	for row := range 1200 / regions * keys {
		lines = fmt.Appendf(lines, "t%d,k=%d v=1\n", row/keys, row%keys)
	}
	for range 3 {
		d.check(d.post(lines))
	}
	d.wantNobodyBlamed()
}

func (d *database) keepCoresBusy() {
	for i := range runtime.NumCPU() {
		busy, err := local.Start(d.Dir, fmt.Sprint("busy-", i), "sh", nil, "-c", "while :; do :; done")
		d.check(err)
		d.t.Cleanup(busy.Kill)
	}
}

func (d *database) wantNobodyBlamed() {
	blame := regexp.MustCompile(`.*a datanode (is suspected|has failed|could not).*`)
	if lines := blame.FindAllString(d.Members[0].Output(), 10); len(lines) > 0 {
		d.t.Errorf("metasrv has blamed datanodes: %q", lines)
	}
}
