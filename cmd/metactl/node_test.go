package main

import (
	"strings"
	"testing"
)

// The problems of live nodes are below the list, for example that a frontend could not reach a
// node.
func TestNodesAreListedWithTheirProblems(t *testing.T) {
	s := startAnyServer(t, "nobody reaches it", false)
	if out, says, code := runApp(t, "node", "list", "--endpoints", s.addr); code != 0 || !strings.HasSuffix(out, "\n\nNode 1: nobody reaches it\n") {
		t.Errorf("exit code %d, prints %q, says %q", code, out, says)
	}
}
