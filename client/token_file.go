package client

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv/internal/tokentext"
)

// tokenSource supplies the client's auth token: a fixed value, or a file that is reloaded when it
// changes.
type tokenSource struct {
	file string
	log  *slog.Logger

	// changes counts how often the token has changed.
	changes atomic.Uint64

	mu    sync.Mutex
	value string
	// fileInfo is the token file's metadata at the last read, used to detect changes.
	fileInfo os.FileInfo
	// lastError is the last error that was logged.
	lastError string
}

// newTokenSource returns a source for the token in file, or for the fixed value if file is empty.
// Both may be empty.
func newTokenSource(value, file string, log *slog.Logger) (*tokenSource, error) {
	t := &tokenSource{value: value, file: file, log: log}
	if file == "" {
		return t, nil
	}
	err := t.reloadIfChanged()
	if err != nil && tokentext.Find(file) != "" { // don't leak the token through err
		return t, errors.New("token file: a token was given in place of the name of a file")
	}
	return t, err
}

// current returns the token. It reads the file if the file has changed.
func (t *tokenSource) current() string {
	if t.file == "" {
		return t.value
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.reloadIfChanged(); err != nil && err.Error() != t.lastError {
		t.lastError = err.Error()
		t.log.Warn("the token file can't be used; the earlier token stays in use", "error", err)
	}
	return t.value
}

// reloadIfChanged reads the file if it has changed.
func (t *tokenSource) reloadIfChanged() error {
	// Stat before reading, so that the next call detects a change made during the read.
	version, err := os.Stat(t.file)
	if err != nil {
		return fmt.Errorf("token file: %w", err)
	}
	if t.fileInfo != nil && os.SameFile(version, t.fileInfo) && version.ModTime().Equal(t.fileInfo.ModTime()) && version.Size() == t.fileInfo.Size() {
		return nil
	}
	text, err := os.ReadFile(t.file)
	if err != nil {
		return fmt.Errorf("token file: %w", err)
	}
	value := tokentext.FromFile(text)
	if value == "" {
		return fmt.Errorf("the token file %s is empty", t.file)
	}
	if err := ValidateToken(value); err != nil {
		return fmt.Errorf("the token in %s %s", t.file, strings.TrimPrefix(err.Error(), "Token: "))
	}
	if value != t.value {
		t.changes.Add(1)
	}
	t.value, t.fileInfo, t.lastError = value, version, ""
	return nil
}

// changedSince reloads the token file, and reports whether the token has changed since t.changes
// had the given value.
func (t *tokenSource) changedSince(changes uint64) bool {
	t.current()
	return t.changes.Load() != changes
}

// isSet reports whether a token is configured. It needs no lock, because t.value is constant if
// there is no file.
func (t *tokenSource) isSet() bool { return t.file != "" || t.value != "" }
