package kithistory

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
)

const (
	// The list prices of Amazon S3 Standard, in dollars for each request. Deletions are free.
	putOrListPrice = 5.0 / 1e6
	getPrice       = 0.4 / 1e6
	month          = 30 * 24 * time.Hour

	costRate       = 1000
	costKeys       = 100_000
	costStoreDelay = 30 * time.Millisecond
	costInterval   = 100 * time.Millisecond

	// A small region takes a checkpoint when its log has grown by checkpointLogBytes.
	checkpointLogBytes = 4 << 20
	agingWriters       = 1000
)

var costTime = flag.Duration("cost-time", 0, "how long each measurement of BenchmarkSharedCost with batching takes")

// bill is what a store charges, and what it has got.
type bill struct {
	dollars       float64
	uploadedBytes int
	checkpoints   int
}

func (b *bill) add(r *http.Request, bodyBytes int) {
	b.uploadedBytes += bodyBytes
	if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/checkpoint/") {
		b.checkpoints++
	}
	if r.Method == http.MethodPut || r.URL.Query().Has("list-type") {
		b.dollars += putOrListPrice
	} else if r.Method == http.MethodGet {
		b.dollars += getPrice
	}
}

// takeBill returns the bill since the last call.
func (r *sharedRun) takeBill() (total bill) {
	for _, p := range r.proxies {
		p.mu.Lock()
		total.dollars += p.bill.dollars
		total.uploadedBytes += p.bill.uploadedBytes
		total.checkpoints += p.bill.checkpoints
		p.bill = bill{}
		p.mu.Unlock()
	}
	return total
}

// startInMemory starts a cluster on a bucket in memory, which leaves the processors to the cluster.
func startInMemory(b *testing.B, regions uint32, interval time.Duration) *sharedRun {
	if *costTime == 0 {
		b.Skip("make bench-shared-cost runs it")
	}
	backend := &indexedBucket{Backend: s3mem.New()}
	must(b, backend.CreateBucket(strings.TrimPrefix(testBucket, "s3://")))
	server := httptest.NewServer(gofakes3.New(backend).Server())
	b.Cleanup(server.Close)
	pointTo(b, server.URL)
	endpoint, err := url.Parse(server.URL)
	must(b, err)
	cfg := kitcluster.Config{Regions: regions, NodeFlags: []string{"-batch-interval", interval.String()}}
	r := &sharedRun{run: &run{}}
	r.Cluster, r.proxies = startSharedCluster(b, cfg, endpoint, costStoreDelay)
	b.ReportMetric(0, "ns/op")
	return r
}

// writeAtRandomTimes writes costRate values a second, and returns the sorted times of the writes.
func (r *sharedRun) writeAtRandomTimes(b *testing.B, d time.Duration) (times []time.Duration) {
	var mu sync.Mutex
	var writes sync.WaitGroup
	for next, end := time.Now(), time.Now().Add(d); next.Before(end); time.Sleep(time.Until(next)) {
		next = next.Add(time.Duration(rand.ExpFloat64() * float64(time.Second) / costRate))
		writes.Go(func() {
			began := time.Now()
			r.writeValue(b, fmt.Sprint(rand.N(costKeys)))
			mu.Lock()
			defer mu.Unlock()
			times = append(times, time.Since(began))
		})
	}
	writes.Wait()
	slices.Sort(times)
	return times
}

func (r *sharedRun) writeValue(b *testing.B, key string) {
	if _, err := r.Client.Write(b.Context(), kitcluster.Table, key, make([]byte, benchValueBytes)); err != nil {
		b.Error(err)
	}
}

// ageRegions gives the regions all their rows, and logs of all lengths up to a checkpoint. So their
// checkpoints fall due as often as after weeks of this load.
func (r *sharedRun) ageRegions(b *testing.B) {
	var writes errgroup.Group
	writes.SetLimit(agingWriters)
	for key := range costKeys {
		writes.Go(func() error {
			_, err := r.Client.Write(b.Context(), kitcluster.Table, fmt.Sprint(key), make([]byte, benchValueBytes))
			return err
		})
	}
	must(b, writes.Wait())
	var keys []string
	for node := range kitcluster.Size {
		led, err := r.KeysLedBy(b.Context(), node, "aged-")
		must(b, err)
		keys = append(keys, led...)
	}
	writes.SetLimit(agingWriters / 100)
	for i, key := range keys {
		writes.Go(func() error {
			// The last write leaves the snapshot as small as it was.
			for _, size := range []int{checkpointLogBytes * i / len(keys), 1} {
				if _, err := r.Client.Write(b.Context(), kitcluster.Table, key, make([]byte, size+1)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	must(b, writes.Wait())
}

// BenchmarkSharedCost measures a fixed time, so it needs -benchtime 1x.
func BenchmarkSharedCost(b *testing.B) {
	const idleTime = 30 * time.Second
	for _, interval := range []time.Duration{0, costInterval} {
		for _, regions := range []uint32{100, 1000} {
			b.Run(fmt.Sprintf("interval=%s/regions=%d", interval, regions), func(b *testing.B) {
				r := startInMemory(b, regions, interval)
				r.writeValue(b, "first")
				time.Sleep(5 * time.Second) // all regions open
				r.takeBill()
				time.Sleep(idleTime)
				b.ReportMetric(r.takeBill().dollars*float64(month/idleTime), "idle-$/month")
				d := *costTime
				if interval == 0 {
					d /= 10 // its requests have no period of minutes
				}
				r.ageRegions(b)
				time.Sleep(5 * time.Second) // its checkpoints end
				r.takeBill()
				times := r.writeAtRandomTimes(b, d)
				total := r.takeBill()
				b.ReportMetric(float64(total.checkpoints), "checkpoints")
				b.ReportMetric(total.dollars*float64(month/d), "$/month")
				b.ReportMetric(float64(total.uploadedBytes)/float64(len(times)*benchValueBytes), "uploaded/written")
				for _, percent := range []int{50, 99} {
					b.ReportMetric(times[len(times)*percent/100].Seconds()*1000, fmt.Sprintf("p%d-ms", percent))
				}
			})
		}
	}
}

// BenchmarkBatchedFailover kills a datanode with 300 regions shortly before its node log would end.
func BenchmarkBatchedFailover(b *testing.B) {
	const regions, loadTime = 300 * kitcluster.Size, 170 * time.Second
	r := startInMemory(b, regions, costInterval)
	keys, err := r.KeysLedBy(b.Context(), 0, "killed-")
	must(b, err)
	r.writeAtRandomTimes(b, loadTime)
	r.takeBill()
	began := time.Now()
	r.Nodes[0].Kill()
	var writes sync.WaitGroup
	for _, key := range keys {
		writes.Go(func() { r.writeValue(b, key) })
	}
	writes.Wait()
	b.ReportMetric(time.Since(began).Seconds(), "s")
	b.ReportMetric(float64(len(keys)), "regions")
	b.ReportMetric(r.takeBill().dollars*100, "cents")
}
