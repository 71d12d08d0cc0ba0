package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/backup"
)

func TestSharedFlagsHaveNoSecrets(t *testing.T) {
	cfg := Default()
	cfg.PlatformURL = "https://user:secret@platform.example/secret?token=secret"
	flags := cfg.sharedFlags(backup.NewSchedule())
	if flags["platform-url"] != "https://platform.example" || strings.Contains(fmt.Sprint(flags), "secret") {
		t.Errorf("the flags are %v", flags)
	}
}
