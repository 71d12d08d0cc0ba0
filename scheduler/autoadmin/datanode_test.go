package autoadmin

import (
	"math"
	"testing"

	"github.com/metasrv/metasrv/scheduler/balance"
)

func TestSpread(t *testing.T) {
	nodes := []balance.Node{{Live: true, Utilisation: 0.6}, {Live: true, Utilisation: 0.2}, {Utilisation: 5}}
	b := balanceOf(nodes, 0, 1)
	if b.FromUtilisation != 0.6 || b.ToUtilisation != 0.2 || math.Abs(b.MeanUtilisation-0.4) > 1e-9 || math.Abs(b.Spread-0.5) > 1e-9 {
		t.Errorf("balance %v", b)
	}
	if balanceOf(nodes[2:], -1, -1) != nil {
		t.Error("no live node has a balance")
	}
}
