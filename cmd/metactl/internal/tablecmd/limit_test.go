package tablecmd

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestUseOfALimitIsShownAsRates(t *testing.T) {
	const want = "100 WCU/s; now serving 99 WCU/s and refusing 900 WCU/s"
	if got := describeLimit("100", "WCU/s", &metasrvpb.LimitStats{Served: 99.2, Refused: 900}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
