package tablebackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
)

var (
	// ErrNoBackup means that a store has no complete backup that fits.
	ErrNoBackup = errors.New("no such backup")
	// ErrAmbiguous means that several clusters have saved a table with one name.
	ErrAmbiguous = errors.New("the latest backup is ambiguous")
)

// Origin tells the clusters apart that save backups to one store. A restored cluster has the id of
// its original, and another incarnation.
type Origin struct{ ClusterID, Incarnation uint64 }

// Origin returns the cluster that has saved b.
func (b Backup) Origin() Origin {
	return Origin{b.Manifest.GetClusterId(), b.Manifest.GetClusterIncarnation()}
}

// Selector chooses among the backups of a table. Its zero value chooses the latest one.
type Selector struct {
	// ID names one backup. Only ID chooses the backup of a rehearsal.
	ID string
	// Before leaves out the backups that were not complete by then. So the backup has no write that
	// was made later.
	Before time.Time
	// ClusterID leaves out the backups of other clusters, unless it is 0.
	ClusterID uint64
	// Prefer is usually the cluster that gets the table. Its backups go before all others, followed
	// by those of its other incarnations.
	Prefer Origin
}

// allows reports whether s may choose b. If b has no manifest, only its id and its start count.
func (s Selector) allows(b Backup) bool {
	switch {
	case s.ID != "":
		return b.ID == s.ID
	case !s.Before.IsZero() && max(b.Time.UnixMilli(), b.Manifest.GetCompletedAtMs()) >= s.Before.UnixMilli():
		return false
	}
	return b.Manifest == nil || !b.Manifest.GetRehearsal() && (s.ClusterID == 0 || s.ClusterID == b.Origin().ClusterID)
}

// Find returns the backup of a table that selector chooses, or ErrNoBackup. It returns ErrAmbiguous
// if several clusters have backups, and none is preferred. If the manifest of the latest backup is
// damaged, Find returns that error, and not an older backup.
func Find(ctx context.Context, store Store, table metasrv.TableName, selector Selector) (Backup, error) {
	backups, err := List(ctx, store, table)
	if err != nil {
		return Backup{}, err
	}
	if len(backups) == 0 {
		return Backup{}, fmt.Errorf("%w: %s has no complete backup of table %s", ErrNoBackup, store, table)
	}
	backups = slices.DeleteFunc(backups, func(b Backup) bool { return !selector.allows(b) })
	backups = prefer(backups, func(o Origin) bool { return o.ClusterID == selector.Prefer.ClusterID })
	backups = prefer(backups, func(o Origin) bool { return o == selector.Prefer })
	if len(backups) == 0 {
		return Backup{}, fmt.Errorf("%w: %s has no backup of table %s %s", ErrNoBackup, store, table, selector.describe())
	}
	latest := backups[len(backups)-1]
	for _, b := range backups {
		if latest.Err == nil && b.Err == nil && b.Origin().ClusterID != latest.Origin().ClusterID {
			return Backup{}, fmt.Errorf("%w: %s has backups of table %s from the clusters %d and %d",
				ErrAmbiguous, store, table, b.Origin().ClusterID, latest.Origin().ClusterID)
		}
	}
	return latest, latest.Err
}

// prefer leaves out the backups of other origins, if any backup has a preferred one.
func prefer(backups []Backup, isPreferred func(Origin) bool) []Backup {
	if !slices.ContainsFunc(backups, func(b Backup) bool { return b.Err == nil && isPreferred(b.Origin()) }) {
		return backups
	}
	return slices.DeleteFunc(backups, func(b Backup) bool { return b.Err == nil && !isPreferred(b.Origin()) })
}

func (s Selector) describe() string {
	if s.ID != "" {
		return "with the id " + s.ID
	}
	var conditions []string
	if s.ClusterID != 0 {
		conditions = append(conditions, fmt.Sprint("from cluster ", s.ClusterID))
	}
	if !s.Before.IsZero() {
		conditions = append(conditions, "that was complete before "+s.Before.UTC().Format(time.RFC3339))
	}
	return cmp.Or(strings.Join(conditions, " "), "except from rehearsals")
}
