package backuplog

import (
	"iter"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A schedule shows as similar gaps between backups. An operator who tries the command makes a few
// backups in quick succession, so short gaps count only if most gaps are like them.
const (
	minSimilarGaps = 2
	minGap         = time.Second
	shortGap       = 50 * time.Minute
)

// UsualInterval returns the interval of a table's backups after one more complete backup at now. It
// returns 0 if the backups follow no schedule.
//
// The result is the median of the longest gaps that recur. So neither additional backups by hand
// nor a single outage change it.
func UsualInterval(r *storagepb.TableBackupsRecord, now time.Time) time.Duration {
	times := append(completeTimes(r), now.UnixMilli())
	var gaps []time.Duration
	for i := 1; i < len(times); i++ {
		gaps = append(gaps, time.Duration(max(0, times[i]-times[i-1]))*time.Millisecond)
	}
	slices.Sort(gaps)
	for last, longest := range slices.Backward(gaps) {
		first, _ := slices.BinarySearch(gaps, longest-longest/4)
		similar := gaps[first : last+1]
		isUsual := longest >= shortGap || longest >= minGap && 2*len(similar) > len(gaps)
		if len(similar) >= minSimilarGaps && isUsual {
			return similar[len(similar)/2]
		}
	}
	return 0
}

// Overdue yields the tables, in any state, whose last complete backup is older than twice their
// usual interval. It decodes no record.
func Overdue(v state.View, now time.Time) iter.Seq[metasrv.TableID] {
	const tableField, intervalField, lastCompleteField = 1, 2, 3
	return func(yield func(metasrv.TableID) bool) {
		for _, value := range v.Ascend(backupsPrefix, backupsPrefixEnd) {
			interval, _ := state.Field(value, intervalField)
			last, _ := state.Field(value, lastCompleteField)
			if interval == 0 || now.UnixMilli() <= int64(last+2*interval) {
				continue
			}
			if id, _ := state.Field(value, tableField); !yield(metasrv.TableID(id)) {
				return
			}
		}
	}
}
