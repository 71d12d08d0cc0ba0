package recorder

import (
	"cmp"

	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// cohortEvents describes a change of a data version or of its hold.
func cohortEvents(old, next *storagepb.CohortRecord) (all []event) {
	cohort := heartbeat.CohortOfRecord(cmp.Or(next, old))
	if from := max(1, old.GetDataVersion()); next.GetDataVersion() > from {
		all = append(all, newEvent(classCluster, "data_version_raised", "the data version of %s rose from %d to %d", cohort, from, next.DataVersion))
	}
	switch heldAt := next.GetHeldAt(); heldAt {
	case old.GetHeldAt():
	case 0:
		all = append(all, newEvent(classCluster, "data_version_released", "the data version of %s may rise again", cohort))
	default:
		all = append(all, newEvent(classCluster, "data_version_held", "the data version of %s is held at %d", cohort, heldAt))
	}
	return all
}
