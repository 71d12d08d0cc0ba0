package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/devtools/doctest"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/internal/ports"
)

var (
	// tutorialStep is a command with its indented lines, and then its output.
	tutorialStep = regexp.MustCompile(`(?m)^\$ (.*\n(?: .*\n)*)((?:[^$].*\n)*)`)
	// tutorialPort is one of the ports 7101 to 7404. Its last digit may be a variable.
	tutorialPort = regexp.MustCompile(`\b7[1-4]0([1-4]|\$\w)\b`)
	clusterID    = regexp.MustCompile(`\b\d{10,}\b`)
	// repeatable commands run until the cluster has settled.
	repeatable = regexp.MustCompile(`^metactl (status|node list|quarantine show|member transfer-leader)`)
)

// The commands of the tutorial run on free ports, and print the lines that the page shows.
func TestTutorial(t *testing.T) {
	suite.E2E(t)
	t.Parallel()
	shell, toShownPorts := startTutorialShell(t)
	transcript := strings.Join(doctest.Blocks(t, "../../docs/tutorial.md", "console"), "")
	var cluster string
	for _, step := range tutorialStep.FindAllStringSubmatch(transcript, -1) {
		command := tutorialPort.ReplaceAllString(clusterID.ReplaceAllString(step[1], cluster), "$${port[$0]}")
		_, wantCode, found := strings.Cut(command, "# exits with ")
		if !found {
			wantCode = "0\n"
		}
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
			output, code := shell.Run("{ " + command + "} 2>&1")
			output = toShownPorts.Replace(output)
			if cluster == "" && clusterID.MatchString(step[2]) {
				cluster = clusterID.FindString(output)
			}
			if fmt.Sprintln(code) == wantCode && hasLines(output, clusterID.ReplaceAllString(step[2], cluster)) {
				t.Logf("$ %s%s", step[1], output)
				break
			}
			if !repeatable.MatchString(command) || time.Now().After(deadline) {
				t.Fatalf("the page shows:\n%s\nbut the command exits with %d after:\n%s", step[0], code, output)
			}
		}
	}
}

// startTutorialShell returns a shell whose array port maps the page's ports to free ones, and the
// reverse mapping. metactl gets a longer timeout, for busy machines.
func startTutorialShell(t *testing.T) (*doctest.Shell, *strings.Replacer) {
	bin, err := suite.Programs("metasrv", "metactl", "kv")
	if err != nil {
		t.Fatal(err)
	}
	addrs, err := ports.ReserveAddrs(16)
	if err != nil {
		t.Fatal(err)
	}
	shell := doctest.StartShell(t, t.TempDir())
	shell.Run(fmt.Sprintf(`PATH=%q:$PATH; metactl() { command metactl --timeout 30s "$@"; }`, bin))
	var pairs []string
	for i, addr := range addrs {
		shown := fmt.Sprintf("7%d0%d", 1+i/4, 1+i%4)
		host, free, _ := strings.Cut(addr, ":")
		shell.Run(fmt.Sprintf("port[%s]=%s", shown, free))
		pairs = append(pairs, addr, host+":"+shown)
	}
	return shell, strings.NewReplacer(pairs...)
}

// hasLines reports whether output has the shown lines in their order. An ellipsis matches any text
// within a line, and the width of columns doesn't matter.
func hasLines(output, shown string) bool {
	var patterns []string
	for line := range strings.Lines(shown) {
		words := strings.Fields(strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*"))
		patterns = append(patterns, "^"+strings.Join(words, " +")+"\n")
	}
	return regexp.MustCompile("(?m)" + strings.Join(patterns, "(?s:.*)")).MatchString(output)
}
