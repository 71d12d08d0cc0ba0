package model

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

const modelFile = "region.pml"

var (
	useSpin  = flag.Bool("spin", false, "check the model, which needs spin and gcc")
	memoryMB = flag.Int("memory", 2000, "the memory limit of a search, in MB")
)

var (
	statesPattern  = regexp.MustCompile(`(\S+) states, stored`)
	reachedPattern = regexp.MustCompile(`(?m)^reached: (\w+)$`)
	tracePattern   = regexp.MustCompile(`(?m)^> (.*)$`)
)

func requireSpin(t *testing.T) {
	t.Helper()
	if !*useSpin {
		t.Skip("run make model")
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// submatches returns the first group of each match.
func submatches(pattern *regexp.Regexp, text string) []string {
	var found []string
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}

// verifier is a model with its bounds, in a temporary folder.
type verifier struct {
	t   *testing.T
	dir string
	// cpuTime is the processor time of the programs that it has run.
	cpuTime time.Duration
}

// newVerifier generates the verifier's source. bounds has the form "WRITES=1 READS=1".
func newVerifier(t *testing.T, model, bounds string) *verifier {
	t.Helper()
	var defines strings.Builder
	for bound := range strings.FieldsSeq(bounds) {
		name, value, _ := strings.Cut(bound, "=")
		if !strings.Contains(model, "#ifndef "+name+"\n") {
			t.Fatalf("%s has no bound %s", modelFile, name)
		}
		fmt.Fprintf(&defines, "#define %s %s\n", name, value)
	}
	v := &verifier{t: t, dir: t.TempDir()}
	source := defines.String() + "#line 1\n" + model
	if err := os.WriteFile(filepath.Join(v.dir, modelFile), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	v.run("spin", "-a", modelFile)
	return v
}

func (v *verifier) run(program string, args ...string) string {
	v.t.Helper()
	command := exec.CommandContext(v.t.Context(), program, args...)
	command.Dir = v.dir
	output, err := command.CombinedOutput()
	if err != nil {
		v.t.Fatalf("%s: %v\n%s", command, err, output)
	}
	v.cpuTime += command.ProcessState.UserTime() + command.ProcessState.SystemTime()
	return string(output)
}

// search compiles and runs the verifier. It returns the output, and whether an assertion was
// violated. The test fails if the search ends early for another reason, such as a limit.
func (v *verifier) search(compilerFlags ...string) (output string, violated bool) {
	v.t.Helper()
	// All steps use global variables, so partial order reduction would gain nothing.
	flags := []string{"-w", "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", fmt.Sprintf("-DMEMLIM=%d", *memoryMB), "-o", "pan", "pan.c"}
	v.run("gcc", append(flags, compilerFlags...)...)
	output = v.run("./pan", "-n", "-w22", "-m10000")
	if strings.Contains(output, "assertion violated 0 ") {
		return output, true
	}
	exhaustive := strings.Contains(output, "Full statespace search") && strings.Contains(output, "errors: 0")
	if !exhaustive || strings.Contains(output, "Search not completed") || strings.Contains(output, "depth too small") {
		v.t.Fatalf("the search is not exhaustive:\n%s", output)
	}
	return output, false
}

// counterexample returns the steps of a shortest run that violates a property, or nil. The last
// line names the property.
func (v *verifier) counterexample(optimization string) []string {
	v.t.Helper()
	// The replay checks the indexes of arrays. Without these checks, the verifier compiles faster.
	if _, violated := v.search("-DBFS", "-DNOBOUNDCHECK", optimization); !violated {
		return nil
	}
	steps := submatches(tracePattern, v.run("spin", "-t", "-T", modelFile))
	last := slices.IndexFunc(steps, func(line string) bool { return strings.HasPrefix(line, "violated: ") })
	if last < 0 {
		v.t.Fatalf("the replay violates no property:\n%s", strings.Join(steps, "\n"))
	}
	return steps[:last+1]
}
