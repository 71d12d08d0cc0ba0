package checkpoint

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/raftfsm/machine"
)

func TestImportBatchesGrowOnlyOnASlowDisk(t *testing.T) {
	view := machine.NewView(machine.Position{Index: 1}, func(yield func(string, []byte) bool) {
		for i := 0; i < 7 && yield(fmt.Sprint("kv/", i), make([]byte, 1<<20)); i++ {
		}
	})
	for commitTime, want := range map[time.Duration][]int64{0: {1, 1, 1, 1, 1, 1, 1, 0}, time.Second: {1, 2, 4, 0}} {
		synctest.Test(t, func(t *testing.T) {
			var got []int64
			err := Create(Path(t.TempDir()), &State{View: view}, func(_ string, bytes int64, call func() error) error {
				got = append(got, bytes>>20)
				time.Sleep(commitTime)
				return call()
			})
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("commits of %s: batches of %v MB, want %v: %v", commitTime, got, want, err)
			}
		})
	}
}
