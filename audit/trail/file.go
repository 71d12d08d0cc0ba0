package trail

import (
	"fmt"
	"os"

	"github.com/DeRuina/timberjack"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// FileConfig configures the path and the rotation of an audit log file.
type FileConfig struct {
	Path string
	// MaxMiB is the size at which the file is rotated.
	MaxMiB int
	// MaxFiles is the number of rotated files to keep. 0 keeps all.
	MaxFiles int
}

// fileLog is a Log that writes JSON lines to a rotating file.
type fileLog struct {
	cfg    FileConfig
	writer *timberjack.Logger
	// lastStat is the result of Stat after the last write.
	lastStat os.FileInfo
	// needsReopen is set after writer has created a new file, which it opens without O_APPEND. In
	// that mode, an external truncation would leave writer at a wrong offset. So the next Write
	// reopens the file for appending.
	needsReopen bool
	// hasPartialLine is set if the file may end with an incomplete line.
	hasPartialLine bool
}

// OpenFile opens the file of an audit log, or creates it. Its folder must exist.
func OpenFile(cfg FileConfig) (Log, error) {
	f, err := os.OpenFile(cfg.Path, os.O_APPEND|os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file; \"log\" stands for the log of the member", cfg.Path)
	}
	end := []byte{'\n'}
	if info.Size() > 0 {
		if _, err := f.ReadAt(end, info.Size()-1); err != nil {
			return nil, err
		}
	}
	l := &fileLog{cfg: cfg, lastStat: info, hasPartialLine: end[0] != '\n'}
	l.open()
	return l, nil
}

func (f *fileLog) open() {
	f.writer = &timberjack.Logger{Filename: f.cfg.Path, MaxSize: f.cfg.MaxMiB, MaxBackups: f.cfg.MaxFiles, FileMode: 0o600}
}

// Write writes each call as one line.
func (f *fileLog) Write(calls []*metasrvpb.AuditedCall) (int, error) {
	// Reopen the file if another program has moved, removed or truncated it, so that no lines are
	// lost.
	now, err := os.Stat(f.cfg.Path)
	changed := err != nil || !os.SameFile(now, f.lastStat) || now.Size() < f.lastStat.Size()
	if changed || f.needsReopen {
		if err := f.writer.Close(); err != nil {
			return 0, err
		}
		f.open() // an existing file is opened for appending
		f.hasPartialLine = f.hasPartialLine && !changed
	}
	written := 0
	var failed error
	for _, c := range calls {
		text, err := encodeLine(c)
		if err != nil {
			return written, err
		}
		if f.hasPartialLine {
			text = append([]byte{'\n'}, text...)
		}
		n, err := f.writer.Write(text)
		f.hasPartialLine = n > 0 && n < len(text) || n == 0 && f.hasPartialLine
		if err != nil {
			failed = err
			break
		}
		written++
	}
	if now, err := os.Stat(f.cfg.Path); err == nil {
		f.needsReopen, f.lastStat = !os.SameFile(now, f.lastStat), now
	}
	return written, failed
}

func (f *fileLog) Close() error { return f.writer.Close() }
