package kithistory

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/kitcluster"
)

const (
	benchWarmup, benchTime     = time.Second, 5 * time.Second
	benchKeys, benchValueBytes = 10_000, 100
)

// measure lets each client repeat a call for d, and returns the sorted times.
func measure(b *testing.B, clients int, d time.Duration, call func() error) []time.Duration {
	times, end := make([][]time.Duration, clients), time.Now().Add(d)
	var running sync.WaitGroup
	for i := range times {
		running.Go(func() {
			for began := time.Now(); began.Before(end); began = time.Now() {
				if err := call(); err != nil {
					b.Error(err)
				}
				times[i] = append(times[i], time.Since(began))
			}
		})
	}
	running.Wait()
	all := slices.Concat(times...)
	slices.Sort(all)
	return all
}

func reportTimes(b *testing.B, times []time.Duration) {
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(len(times))/benchTime.Seconds(), "writes/s")
	for _, percent := range []int{50, 99} {
		b.ReportMetric(times[len(times)*percent/100].Seconds()*1000, fmt.Sprintf("p%d-ms", percent))
	}
}

// BenchmarkSharedWrite measures a fixed time, so it needs -benchtime 1x. The delay stands for the
// latency of a remote store. A bare PUT takes the same way to the store as a write.
func BenchmarkSharedWrite(b *testing.B) {
	if *minioProgram == "" {
		b.Skip("make bench-shared-storage runs it")
	}
	server, value := startMinIO(b, dirKeptOnFailure(b)), make([]byte, benchValueBytes)
	for _, delay := range []time.Duration{0, 20 * time.Millisecond} {
		b.Run(fmt.Sprintf("delay=%s/bare-PUT", delay), func(b *testing.B) {
			pointTo(b, startStoreProxy(b, server, delay).url)
			store := openStore(b, testBucket+"/bare")
			reportTimes(b, measure(b, 1, benchTime, func() error { return store.Create(b.Context(), fmt.Sprint(rand.Uint64()), value) }))
		})
		for _, load := range []struct{ regions, clients int }{{8, 1}, {8, 64}, {1, 64}} {
			b.Run(fmt.Sprintf("delay=%s/regions=%d/clients=%d", delay, load.regions, load.clients), func(b *testing.B) {
				cluster, proxies := startSharedCluster(b, kitcluster.Config{Regions: uint32(load.regions)}, server, delay)
				write := func() error {
					_, err := cluster.Client.Write(b.Context(), kitcluster.Table, fmt.Sprint(rand.N(benchKeys)), value)
					return err
				}
				measure(b, load.clients, benchWarmup, write)
				takeCounts(proxies)
				times := measure(b, load.clients, benchTime, write)
				counts := takeCounts(proxies)
				reportTimes(b, times)
				b.ReportMetric(float64(counts[logPut])/float64(len(times)), "appends/write")
				b.ReportMetric(float64(counts[logPut]+counts[otherPut]+counts[reading]+counts[deletion])/float64(len(times)), "requests/write")
				b.ReportMetric(float64(counts[probing])/benchTime.Seconds()/kitcluster.Size, "probes/s/node")
			})
		}
	}
}

func takeCounts(proxies []*storeProxy) map[requestKind]int {
	sum := map[requestKind]int{}
	for _, p := range proxies {
		for kind, count := range p.takeCounts() {
			sum[kind] += count
		}
	}
	return sum
}
