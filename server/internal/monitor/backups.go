package monitor

import (
	"slices"
	"strings"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const maxListedBackups = 1000

// BackupStatus describes the backup schedule of this member, in a response with the given header.
func (m *Monitor) BackupStatus(header *metasrvpb.ResponseHeader) *metasrvpb.GetBackupStatusResponse {
	resp := &metasrvpb.GetBackupStatusResponse{Header: header}
	if m.Backups.Store == nil || m.member.Status().Rehearsal {
		return resp
	}
	resp.Store = strings.ToValidUTF8(m.Backups.Store.String(), "?")
	resp.IntervalMs, resp.Retain = uint64(m.Backups.Interval.Milliseconds()), uint32(m.Backups.Retain)
	_, resp.Overdue = m.Backups.Overdue(time.Now())
	status := m.Backups.Status()
	if status.Err != nil {
		resp.LastError = strings.ToValidUTF8(status.Err.Error(), "?")
	}
	if !status.ListedAt.IsZero() {
		resp.ListedAtMs = status.ListedAt.UnixMilli()
	}
	for _, f := range slices.Backward(status.Files[max(0, len(status.Files)-maxListedBackups):]) {
		resp.Backups = append(resp.Backups, &metasrvpb.BackupFile{
			Name: f.String(), SavedAtMs: f.Time.UnixMilli(), Revision: f.Revision, SizeBytes: uint64(f.Bytes),
			OtherIncarnation: f.Incarnation != header.GetClusterIncarnation(),
		})
	}
	return resp
}
