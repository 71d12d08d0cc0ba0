package glance

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/internal/health"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestOutageIsRedAndItsCauseComesFirst(t *testing.T) {
	var text strings.Builder
	Screen{Out: output.NewPrinter(&text), Width: 100, Color: true}.Health(health.Status{
		State: health.Degraded, Outage: true, Details: health.FromProtos([]*metasrvpb.Problem{{Text: "1 region can't be written"}}),
		Causes: health.DatanodeCauses([]health.Datanode{{ID: 2, Addr: "b:1", SilentSince: time.Unix(1, 0), HasData: true}}),
	})
	want := []string{"\x1b[1;31mOUTAGE", "cause   datanode 2 at b:1 is down", "problem 1 region"}
	if got := strings.Split(text.String(), "\n\n"); !slices.EqualFunc(got, want, strings.HasPrefix) {
		t.Errorf("the paragraphs are %q, want them to begin with %q", got, want)
	}
}
