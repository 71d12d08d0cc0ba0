package history

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv/scheduler/load"
)

func TestASavedStoreIsLoaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		existing, origin := NewStore(), Origin{Cluster: 5, Incarnation: 6}
		recordWindow(existing, time.Now().Unix()-load.Window, 7, 8)
		recordWindow(existing, time.Now().Unix(), 7, 8)
		var file bytes.Buffer
		if err := existing.Save(&file, origin); err != nil {
			t.Fatal(err)
		}
		open := func(b []byte, origin Origin) (*Store, error) {
			s := NewStore()
			return s, s.Load(t.Context(), bytes.NewReader(b), int64(len(b)), origin)
		}
		s, err := open(file.Bytes(), origin)
		if err != nil || s.Latest() != existing.Latest() || !plans(s, time.Now()) {
			t.Fatalf("%v, record %d", err, s.Latest())
		}
		compareLoads(t, "after loading", s, existing)

		refused := func(what string, b []byte, origin Origin) {
			if s, err := open(b, origin); err == nil || s.Latest() != 0 || len(s.nodes) > 0 {
				t.Fatalf("%s was loaded: %v", what, err)
			}
		}
		refused("another cluster", file.Bytes(), Origin{Cluster: 4, Incarnation: 6})
		refused("another incarnation", file.Bytes(), Origin{Cluster: 5})
		for i := 0; i < file.Len(); i += 7 {
			damaged := bytes.Clone(file.Bytes())
			damaged[i] ^= 0x81
			refused("a damaged file", damaged, origin)
			refused("a short file", file.Bytes()[:i], origin)
		}

		time.Sleep(24 * time.Hour)
		if s, err = open(file.Bytes(), origin); err != nil || plans(s, time.Now()) {
			t.Errorf("loads of yesterday count as current ones: %v", err)
		}
		if recordWindow(s, time.Now().Unix(), 7, 8); !plans(s, time.Now()) {
			t.Error("the load is unknown after a new window")
		}
	})
}
