package failover

import (
	"slices"
	"testing"
)

// Queries of users name the values of the label outcome.
func TestOutcomesKeepTheirNames(t *testing.T) {
	got := []string{outcomeElected, outcomeUnclean, outcomeNodeRecovered, outcomeRefused, outcomeInSyncShrunk}
	if want := []string{"elected", "elected_unclean", "node_came_back", "refused", "left_in_sync_set"}; !slices.Equal(got, want) {
		t.Errorf("the outcomes are %q, want %q", got, want)
	}
}
