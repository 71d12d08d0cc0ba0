package server

import (
	"path/filepath"
	"strings"
	"testing"
)

// A member without a metasrv leader is alive. One that has ended is not.
func TestCheckAlive(t *testing.T) {
	m := startMember(t)
	if err := CheckAlive(t.Context(), m.cfg.DataDir); err != nil {
		t.Error(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if err := CheckAlive(t.Context(), m.cfg.DataDir); err == nil || !strings.Contains(err.Error(), "no member has started") {
		t.Errorf("a member that has ended: %v", err)
	}
	if err := CheckAlive(t.Context(), filepath.Join(t.TempDir(), "none")); err == nil || !strings.Contains(err.Error(), "no member has started") {
		t.Errorf("without a data folder: %v", err)
	}
}
