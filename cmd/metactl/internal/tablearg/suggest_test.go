package tablearg

import (
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
)

func TestNearTable(t *testing.T) {
	names := []string{"greptime.demo.disk", "greptime.public.cpu", "greptime.public.events"}
	for typed, want := range map[string]string{
		"CPU": "greptime.public.cpu", "Public.cpu": "greptime.public.cpu", "disk": "greptime.demo.disk", "evnets": "greptime.public.events",
		"zebra": "", "demo.events": "greptime.public.events",
	} {
		name, err := parse.TableName(typed)
		if err != nil {
			t.Fatal(err)
		}
		if got := closestTable(name, names); got != want {
			t.Errorf("near %s is %q, want %q", typed, got, want)
		}
	}
	if got := closestTable(metasrv.TableName{Catalog: "greptime", Schema: "public", Table: "cpu"}, nil); got != "" {
		t.Errorf("without tables: %q", got)
	}
}
