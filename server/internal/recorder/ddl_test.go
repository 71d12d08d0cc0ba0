package recorder

import (
	"strings"
	"testing"
)

func TestEventsShowOnlyTheValuesOfKnownOptions(t *testing.T) {
	old := map[string]string{"max_rcu_per_second": "1", "max_wcu_per_second": "2"}
	next := map[string]string{"max_wcu_per_second": "30", "password": "secret", "ttl": "1d", "wcu_per_second": "4"}
	const want = "unset max_rcu_per_second, set max_wcu_per_second=30, set password, set ttl=1d, set wcu_per_second=4"
	if got := strings.Join(optionChanges(old, next), ", "); got != want {
		t.Errorf("the changes are %q, want %q", got, want)
	}
}
