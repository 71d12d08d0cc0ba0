package server

import (
	"testing"
	"time"
)

// A member may win an election before it is completely open.
func TestTermThatBeginsWhileTheMemberOpens(t *testing.T) {
	var node *testNode
	s, err := start(testConfig(t), func(s *Server) (Node, error) {
		node = newTestNode(s)
		node.lead(t)
		time.Sleep(50 * time.Millisecond) // lets the duties run before the services are ready
		return node, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}()
	if err := s.WaitReady(timeout(t)); err != nil {
		t.Fatal(err)
	}
}
