package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/metasrv/metasrv/internal/devtools/ci/source"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

var modules = []string{".", "examples/tsdb", "examples/pebble", "bench", "deploy/controller"}

// readRepository changes to the root of the repository, and reads its packages and stages.
func readRepository(t *testing.T) (source.Tree, []stage) {
	t.Helper()
	t.Chdir("../../..")
	tree, err := source.Read(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	stages, err := readStages(tree)
	if err != nil {
		t.Fatal(err)
	}
	return tree, stages
}

func TestMarkedTestsStayOutOfMakeTest(t *testing.T) {
	tree, _ := readRepository(t)
	for _, module := range modules {
		selected := selectSuite(tree, source.Unit, []string{module}, []string{"./..."})
		skipped := selected.skippedNames()
		for _, p := range selected {
			for _, test := range p.Tests {
				if test.Suite != source.Unit && !slices.Contains(skipped, test.Name) {
					t.Errorf("%s: rename %s, because an unmarked test of another package has that name", test.File, test.Name)
				}
			}
		}
	}
}

func TestSampleIsNearTheChange(t *testing.T) {
	tree, _ := readRepository(t)
	sampleFor := func(file string) selection {
		change := tree.Change([]string{file})
		return selectSuite(tree, unmarked, modules, []string{"./..."}).affectedBy(change).sample(change)
	}
	got := sampleFor("heartbeat/tracker_leases.go")
	if got[0].selected[0].File != "heartbeat/tracker_leases_test.go" || got.count() > samplePackages*sampleTests {
		t.Errorf("the sample has %d tests, and begins with %v", got.count(), got[0].selected[0])
	}
	var dirs []string
	for _, p := range sampleFor("go.mod") {
		dirs = append(dirs, p.Dir)
	}
	if slices.Sort(dirs); !slices.Equal(dirs, fixedSample) {
		t.Errorf("the sample for a new library is %v", dirs)
	}
}

func TestRunningNothingFails(t *testing.T) {
	t.Chdir("../../..")
	for packages, want := range map[string]string{"./kv ./kw": "./kw matches no package", "./cmd/metasrv/e2e": "make e2e"} {
		err := run(t.Context(), []string{"test", "-packages", packages}, t.Output())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", packages, err)
		}
	}
}

func TestEachOutcomeIsReported(t *testing.T) {
	suite.E2E(t)
	for name, c := range map[string]struct {
		body, want string
		fails      bool
	}{
		"pass":    {``, "1 passed, 0 failed, 0 skipped", false},
		"skip":    {`t.Log("x"); t.Skip("no\ndisk")`, "SKIP p TestA: a_test.go:1: no disk\n", false},
		"subtest": {`t.Run("b", func(t *testing.T) { t.SkipNow() })`, "SKIP p TestA/b: no reason was given", false},
		"failure": {`t.Error("wrong row")`, "wrong row", true},
		"summary": {`t.Log("x"); t.Error("wrong row"); t.Error("y")`, "FAIL p TestA\n    a_test.go:1: wrong row\n0 passed", true},
		"timeout": {`select {}`, "test timed out", true},
		"build":   {`unknown()`, "undefined: unknown", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if err := os.CopyFS(".", fstest.MapFS{
				"go.mod": {Data: []byte("module " + source.ImportPrefix)},
				"p/a_test.go": {Data: []byte(`package p; import "testing"; func TestA(t *testing.T) {` + c.body + `}
					var suite struct{ E2E func(*testing.T) }
					func TestOfAnotherSuite(t *testing.T) { suite.E2E(t) }`)},
			}); err != nil {
				t.Fatal(err)
			}
			args := []string{"test", "--", "-vet=off", "-skip", "TestB"}
			if name == "timeout" {
				args = append(args, "-timeout=1s")
			}
			var out strings.Builder
			err := run(t.Context(), args, &out)
			if (err != nil) != c.fails || !strings.Contains(out.String(), c.want) || strings.Contains(out.String(), " 1 failed") != c.fails {
				t.Errorf("error %v, output:\n%s", err, &out)
			}
		})
	}
}
