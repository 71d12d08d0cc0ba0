package e2e

import (
	"testing"

	"github.com/metasrv/metasrv/internal/links"
)

// newLinks starts a proxy for the raft port of each member.
func newLinks(t *testing.T, members []*member) *links.ProxyNetwork {
	l := links.New()
	t.Cleanup(l.Close)
	for _, m := range members {
		via, err := l.StartProxy(m.ID, m.Raft)
		if err != nil {
			t.Fatal(err)
		}
		m.DialRaft = via
	}
	return l
}
