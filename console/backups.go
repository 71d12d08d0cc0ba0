package console

import (
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

type backupsPage struct {
	*page
	Status  panel[*metasrvpb.GetBackupStatusResponse]
	Backups []*metasrvpb.BackupFile
	Pager   pager
}

func showBackups(p *page) error {
	b := backupsPage{page: p, Status: read(p, p.cluster.GetBackupStatus, &metasrvpb.GetBackupStatusRequest{})}
	if err := operatorsOnly(b.Status.err, "the status of backups"); err != nil {
		return err
	}
	b.Backups, b.Pager = paginate(p, "from", b.Status.Data.GetBackups(), pageSize)
	return p.render("backups", "Backups", b)
}

// State returns the state of the schedule as a word.
func (b backupsPage) State() string {
	switch s := b.Status.Data; {
	case s == nil:
		return "unknown"
	case s.GetStore() == "":
		return "off"
	case s.GetLastError() != "":
		return "failed"
	case s.GetOverdue():
		return "overdue"
	}
	return "on"
}

// Interval returns the time between two backups.
func (b backupsPage) Interval() string { return exactDuration(b.Status.Data.GetIntervalMs()) }

// Age returns the time since a backup was saved.
func (b backupsPage) Age(f *metasrvpb.BackupFile) string {
	return formatDuration(uint64(max(0, b.Now.UnixMilli()-f.GetSavedAtMs())))
}

// VerifyCommand returns the command that checks the latest backup.
func (b backupsPage) VerifyCommand() string {
	return "metactl backup verify " + shell.Quote(b.Status.Data.GetStore())
}
