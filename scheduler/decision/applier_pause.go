package decision

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// MaxExcludedTables is the largest number of tables that can be excluded from moves.
const MaxExcludedTables = 1000

func setPause(r *storagepb.SchedulerRecord, p *metasrvpb.SchedulerPause, now state.LeaderTime) error {
	switch {
	case p.GetDurationMs() > uint64(MaxCooldown.Milliseconds()):
		return metasrv.InvalidArgument("pause.duration_ms", "is %d; it can be at most %d (30 days), or 0 for a pause without an end",
			p.GetDurationMs(), MaxCooldown.Milliseconds())
	case len(p.GetReason()) > MaxTextBytes:
		return metasrv.InvalidArgument("pause.reason", "has %d bytes, but can have at most %d", len(p.GetReason()), MaxTextBytes)
	}
	r.Settings.Pause, r.PausedAtMs = p, uint64(now)
	return nil
}

func resumeScheduler(r *storagepb.SchedulerRecord, wanted bool) error {
	if !wanted {
		return metasrv.InvalidArgument("resume", "is false; to pause the scheduler, set pause")
	}
	r.Settings.Pause, r.PausedAtMs = nil, 0
	return nil
}

// excludeTable excludes table n from moves. The table must exist, so that a typo doesn't leave the
// intended table unprotected. The exclusion is by name, so it also applies if the table is dropped
// and recreated.
func excludeTable(tx state.Tx, s *metasrvpb.SchedulerSettings, n *metasrvpb.TableName) error {
	name := catalog.NameOf(n)
	if _, err := catalog.FindTable(tx, name); err != nil {
		return err
	}
	switch {
	case indexOfExcludedTable(s, name) >= 0:
	case len(s.ExcludedTables) >= MaxExcludedTables:
		return metasrv.InvalidArgument("exclude_table", "is one too many: %d tables are excluded, which is the maximum", MaxExcludedTables)
	default:
		s.ExcludedTables = append(s.ExcludedTables, &metasrvpb.TableName{CatalogName: name.Catalog, SchemaName: name.Schema, TableName: name.Table})
	}
	return nil
}

func includeTable(s *metasrvpb.SchedulerSettings, n *metasrvpb.TableName) error {
	i := indexOfExcludedTable(s, catalog.NameOf(n))
	if i < 0 {
		return metasrv.InvalidArgument("include_table", "table %s is not excluded; see: metactl scheduler status", catalog.NameOf(n))
	}
	s.ExcludedTables = slices.Delete(s.ExcludedTables, i, i+1)
	return nil
}

// indexOfExcludedTable returns the index of name in s.ExcludedTables, or -1.
func indexOfExcludedTable(s *metasrvpb.SchedulerSettings, name metasrv.TableName) int {
	return slices.IndexFunc(s.GetExcludedTables(), func(n *metasrvpb.TableName) bool { return catalog.NameOf(n) == name })
}
