package datanode

import (
	"testing"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestSealStopsAWriteThatWaits(t *testing.T) {
	simulate(t, func(w *world) {
		w.locked(func() { w.follower = away })
		w.promote(configWith(2, 1, inSync()))
		result := make(chan error)
		go func() { result <- w.write() }()
		time.Sleep(stallTimeout / 3)
		sealed := configWith(2, 2, inSync())
		sealed.Lineage = &metasrvpb.Lineage{Sealed: true}
		w.promote(sealed)
		w.locked(func() { w.follower = storing(1) })
		w.wantInvalidRoute("the write", <-result)
		w.wantInvalidRoute("a read", w.read())
		w.promote(configWith(2, 3, inSync()))
		w.want("after the seal", w.write(), nil)
	})
}
