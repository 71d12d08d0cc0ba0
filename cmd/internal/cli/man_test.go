package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The manual has the same texts as the help.
func TestManual(t *testing.T) {
	var b strings.Builder
	root := newTree(&b)
	root.Long = "tool sets TOOL_* variables, such as <this>:\n\n  TOOL_A_B=*"
	folder := filepath.Join(t.TempDir(), "man1")
	root.Version = "devel-0123456789ab"
	if err := writeManual(root, folder, "2026-12-21"); err != nil {
		t.Fatal(err)
	}
	pages, err := filepath.Glob(folder + "/*")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, page := range pages {
		names = append(names, filepath.Base(page))
	}
	if diff := cmp.Diff("tool-completion-bash.1 tool-completion-fish.1 tool-completion-powershell.1 tool-completion-zsh.1 tool-completion.1 tool-do.1 tool-version.1 tool.1",
		strings.Join(names, " ")); diff != "" {
		t.Error(diff)
	}
	for name, want := range map[string][]string{
		"tool.1": {`.TH "TOOL" "1" "Dec 2026" "tool devel-0123456789ab" "metasrv"`, "tool sets TOOL_* variables, such as <this>:", "TOOL_A_B=*",
			"tool do it", "tool version"},
		"tool-do.1": {".TP\n\\fB--wait\\fP \\fIDURATION\\fP\nto wait (default 1s)\n", "on the node of this ID",
			".TP\n\\fB-y\\fP, \\fB--yes\\fP", "\\fB--endpoints\\fP \\fIHOST:PORT,…\\fP", "tool do it"},
	} {
		page, err := os.ReadFile(filepath.Join(folder, name))
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range want {
			if !strings.Contains(string(page), text) {
				t.Errorf("%s lacks %q:\n%s", name, text, page)
			}
		}
	}
}
