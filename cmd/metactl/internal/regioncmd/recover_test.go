package regioncmd

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestRecoveryOfASharedRegionNamesNoSurvivor(t *testing.T) {
	for want, recovery := range map[string]*metasrvpb.RegionRecovery{
		"put the objects back: metactl region get 1024/0": {RegionId: 1024 << 32, KeptWrites: 37},
		"are being opened": {RegionId: 1024 << 32, KeptWrites: 37, Recovered: true},
		" all\n":           {RegionId: 1024 << 32, Empty: true},
	} {
		var text strings.Builder
		printRecoveries(output.NewPrinter(&text), []*metasrvpb.RegionRecovery{recovery})
		if got := text.String(); !strings.Contains(got, want) || strings.Contains(got, "node") {
			t.Errorf("%v is printed as %q, want %q and no node", recovery, got, want)
		}
	}
}
