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

// token supplies the client's auth token: a fixed value, or a file that is reloaded when it
// changes.
type token struct {
	file string
	log  *slog.Logger

	// changes counts how often the token has changed.
	changes atomic.Uint64

	mu    sync.Mutex
	value string
	// version is the token file's metadata at the last read, used to detect changes.
	version os.FileInfo
	// lastError is the last error that was logged.
	lastError string
}

// openToken returns a source for the token in file, or for the fixed value if file is empty. Both
// may be empty.
func openToken(value, file string, log *slog.Logger) (*token, error) {
	t := &token{value: value, file: file, log: log}
	if file == "" {
		return t, nil
	}
	err := t.read()
	if err != nil && tokentext.Find(file) != "" { // don't leak the token through err
		return t, errors.New("token file: a token was given in place of the name of a file")
	}
	return t, err
}

// current returns the token. It reads the file if the file has changed.
func (t *token) current() string {
	if t.file == "" {
		return t.value
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.read(); err != nil && err.Error() != t.lastError {
		t.lastError = err.Error()
		t.log.Warn("the token file can't be used; the earlier token stays in use", "error", err)
	}
	return t.value
}

// read reads the file if it has changed.
func (t *token) read() error {
	// Stat before reading, so that the next call detects a change made during the read.
	version, err := os.Stat(t.file)
	if err != nil {
		return fmt.Errorf("token file: %w", err)
	}
	if t.version != nil && os.SameFile(version, t.version) && version.ModTime().Equal(t.version.ModTime()) && version.Size() == t.version.Size() {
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
	t.value, t.version, t.lastError = value, version, ""
	return nil
}

// changedSince reloads the token file and reports whether the token has changed. changes is an
// earlier value of t.changes.
func (t *token) changedSince(changes uint64) bool {
	t.current()
	return t.changes.Load() != changes
}

// isSet reports whether a token is configured. It needs no lock, because t.value is constant if
// there is no file.
func (t *token) isSet() bool { return t.file != "" || t.value != "" }
