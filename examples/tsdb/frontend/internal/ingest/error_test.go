package ingest

import (
	"fmt"
	"testing"

	"github.com/metasrv/metasrv"
)

func TestWaitingForARestoreIsTemporary(t *testing.T) {
	if err := fmt.Errorf("add a column: %w", metasrv.ErrSchemaNotRestored.With("table 1024 waits")); !isTemporary(err) {
		t.Errorf("%v isn't temporary", err)
	}
}
