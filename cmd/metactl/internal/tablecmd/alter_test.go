package tablecmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/catalog/schema"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestEachOptionIsSetWithoutAWarning(t *testing.T) {
	for o := range catalog.KnownOptions() {
		change, err := parseTableOption(o.Name, "5")
		if err != nil || change.GetSetOption().GetKey() != o.Name {
			t.Errorf("%s: got %v, %v", o.Name, change, err)
		}
		if warnings := setWarnings([]*metasrvpb.TableChange{change}); len(warnings) > 0 {
			t.Errorf("%s: got the warnings %q", o.Name, warnings)
		}
	}
}

func TestEachOptionIsSuggestedForAnotherCase(t *testing.T) {
	for o := range catalog.KnownOptions() {
		_, err := parseTableOption(" "+strings.ToUpper(o.Name), "5")
		if want := "Write --set " + o.Name + "=5"; err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestWarningListsTheThroughputOptions(t *testing.T) {
	want := []string{`option "max_wcu" neither limits nor reserves throughput. Use max_rcu_per_second, max_wcu_per_second, rcu_per_second or wcu_per_second`}
	if got := setWarnings([]*metasrvpb.TableChange{schema.SetOption("max_wcu", "5")}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
