package history

import (
	"iter"
	"time"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// Lent is the former name of Snapshot.
//
// Deprecated: Use Snapshot.
type Lent = Snapshot

// RegionPast is the former name of RegionSeries.
//
// Deprecated: Use RegionSeries.
type RegionPast = RegionSeries

// Lend is the former name of Snapshot.
//
// Deprecated: Use Snapshot.
func (s *Store) Lend() Snapshot { return s.Snapshot() }

// Return is the former name of Release.
//
// Deprecated: Use Release.
func (s Snapshot) Return() { s.Release() }

// Answer is the former name of Respond.
//
// Deprecated: Use Respond.
func (s *Store) Answer(request *peerpb.LoadsRequest) *peerpb.LoadsResponse { return s.Respond(request) }

// Past is the former name of Series.
//
// Deprecated: Use Series.
func (s *Store) Past(after metasrv.TableID, now time.Time) iter.Seq2[metasrv.TableID, []RegionSeries] {
	return s.Series(after, now)
}
