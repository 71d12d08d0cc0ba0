package history

import (
	"iter"
	"time"

	"github.com/metasrv/metasrv"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
	"github.com/metasrv/metasrv/scheduler/load"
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

// Ask is the former name of FetchLoadsFunc.
//
// Deprecated: Use FetchLoadsFunc.
type Ask = FetchLoadsFunc

// Expected is the former name of NodePeakForecast.
//
// Deprecated: Use NodePeakForecast.
func (l *Loop) Expected(id metasrv.NodeID) (load.Load, bool) { return l.NodePeakForecast(id) }

// Observed is the former name of HasHistorySince.
//
// Deprecated: Use HasHistorySince.
func (s Snapshot) Observed(from time.Time) bool { return s.HasHistorySince(from) }
