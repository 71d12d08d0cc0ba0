package cluster

import (
	"fmt"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestCombinedRowsKeepTheHotRegion(t *testing.T) {
	for inKeyOrder, want := range map[bool]string{
		false: "3×1[90 -1] 4×1[4 -1] 1×3[2 0] ",
		true:  "1×2[2 -1] 3×2[90 0] 4×1[4 -1] ",
	} {
		m := heatMap{inKeyOrder: inKeyOrder}
		for id, values := range [][]float32{{1, -1}, {2, -1}, {-1, 0}, {90, -1}, {4, -1}} {
			m.rows = append(m.rows, &metasrvpb.HeatMapRow{RegionId: uint64(id), Values: values})
		}
		got := ""
		for _, row := range m.reduce(3) {
			got += fmt.Sprintf("%d×%d%v ", row.RegionId, row.Count, row.Values)
		}
		if got != want {
			t.Errorf("in key order %t: %s, want %s", inKeyOrder, got, want)
		}
	}
}
