package datanode_test

import (
	"os"
	"testing"
)

// TestSetBackFollowerIsBroughtUp starts a follower on an older copy of its folder, in a region
// without writes. The follower must get the missing writes. Before that, it must serve no query.
func TestSetBackFollowerIsBroughtUp(t *testing.T) { simulated(t, testSetBackFollowerIsBroughtUp) }

func testSetBackFollowerIsBroughtUp(t *testing.T) {
	c := startLeased(t, 2, 2)
	c.writeToAll("1", 1, 1)
	leads, others := c.leader()
	f := others[0]
	c.awaitInSync(leads, f)
	restart := func(change func(folder string)) {
		t.Helper()
		config := c.nodes[f].config
		c.nodes[f].stop(t)
		change(config.DataDir)
		c.nodes[f] = start(t, config)
		c.gates[f].leadTo(c.nodes[f].addr)
		c.nodes[f].awaitServing(t)
	}
	older := t.TempDir()
	restart(func(folder string) {
		if err := os.CopyFS(older, os.DirFS(folder)); err != nil {
			t.Fatal(err)
		}
	})
	c.write("2", 2, 2)
	c.write("3", 3, 3)
	c.awaitInSync(leads, f)
	restart(func(folder string) {
		if err := os.RemoveAll(folder); err != nil {
			t.Fatal(err)
		}
		if err := os.CopyFS(folder, os.DirFS(older)); err != nil {
			t.Fatal(err)
		}
	})
	want := [][]any{row(1, 1), row(2, 2), row(3, 3)}
	eventually(t, "the follower responds", func() bool {
		got, err := c.rowsOn(f)
		if err == nil && len(got) != len(want) {
			t.Errorf("a follower responds with %v, want %v", got, want)
		}
		return err == nil
	})
	c.nodes[leads].stop(t)
	c.write("4", 4, 4)
	c.expect(append(want, row(4, 4)), f)
}
