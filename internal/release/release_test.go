package release

import (
	"os"
	"strings"
	"testing"
)

func TestAllFilesHaveTheSameNumber(t *testing.T) {
	for file, want := range map[string]string{
		"../../examples/tsdb/internal/release/release.go": `const Number = "` + Number + `"`,
		"../../deploy/helm/metasrv/Chart.yaml":            "\nversion: " + Number + "\n",
		"../../docs/releases.md":                          "\n| " + Number + " |",
	} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
}
