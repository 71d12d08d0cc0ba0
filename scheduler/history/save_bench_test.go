package history

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/scheduler/load"
)

// storeWithLoad returns a store with 1,000 nodes and tables whose regions all have a load.
func storeWithLoad(tables, regions uint64) *Store {
	s, p := NewStore(), load.Pack(load.Load{Write: 10})
	loads, last := &peerpb.TableLoads{Loads: bytes.Repeat(encodeFixedSize(p), int(tables*regions))}, &peerpb.MinuteLoads{}
	for id := range tables {
		loads.TableIds, loads.Regions = append(loads.TableIds, id+1), append(loads.Regions, uint32(regions))
	}
	for i := range uint64(maxBusyRegions) {
		last.RegionIds, last.RegionLoads = append(last.RegionIds, (i/regions+1)<<32|i%regions), append(last.RegionLoads, encodeFixedSize(p, p)...)
	}
	for id := range uint64(1000) {
		last.NodeIds, last.NodeLoads = append(last.NodeIds, id+1), append(last.NodeLoads, 1, 2, 3, 4)
	}
	s.apply(&peerpb.LoadRecord{Number: 1, End: load.Window, Part: &peerpb.LoadRecord_Minute{Minute: last}})
	s.apply(&peerpb.LoadRecord{Number: 2, End: load.Window, Part: &peerpb.LoadRecord_Tables{Tables: loads}})
	return s
}

// BenchmarkSave saves a million regions without a disk. It also reports the size of the file, and
// the mean time for which a part keeps others from the store.
func BenchmarkSave(b *testing.B) {
	for _, regions := range []uint64{10, 4000} {
		b.Run(fmt.Sprintf("tables of %d", regions), func(b *testing.B) {
			s := storeWithLoad(1_000_000/regions, regions)
			b.ReportAllocs()
			for b.Loop() {
				if err := s.Save(io.Discard, Origin{}); err != nil {
					b.Fatal(err)
				}
			}
			began, parts, size := time.Now(), 0.0, 0
			for part := s.historiesAfter(&peerpb.LoadKey{}); len(part) > 0; part = s.historiesAfter(part[len(part)-1].GetKey()) {
				parts++
				for _, h := range part {
					size += len(h.GetContent())
				}
			}
			b.ReportMetric(time.Since(began).Seconds()*1000/parts, "ms/lock")
			b.ReportMetric(float64(size)/1e6, "MB/file")
		})
	}
}
