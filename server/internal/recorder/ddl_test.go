package recorder

import (
	"strings"
	"testing"

	"github.com/metasrv/metasrv/catalog"
)

func TestEventsShowOnlyTheValuesOfKnownOptions(t *testing.T) {
	old := map[string]string{"max_rcu_per_second": "1", "max_wcu_per_second": "2"}
	next := map[string]string{"max_wcu_per_second": "30", "password": "secret", "ttl": "1d", "wcu_per_second": "4"}
	const want = "unset max_rcu_per_second, set max_wcu_per_second=30, set password, set ttl=1d (1 day), set wcu_per_second=4"
	if got := strings.Join(optionChanges(old, next), ", "); got != want {
		t.Errorf("the changes are %q, want %q", got, want)
	}
}

func TestEventsShowEachVisibleOption(t *testing.T) {
	for o := range catalog.KnownOptions() {
		want := "set " + o.Name
		if o.Visible {
			want += "=5"
		}
		if got := strings.Join(optionChanges(nil, map[string]string{o.Name: "5"}), ", "); got != want {
			t.Errorf("the changes are %q, want %q", got, want)
		}
	}
}
