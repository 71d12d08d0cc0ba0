package memberid

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestResolve(t *testing.T) {
	members := []*metasrvpb.Member{{Id: New("a", 1)}, {Id: New("b", 1)}, {Id: New("b", 2)}, {Id: New("c", 1)}, {Id: "c"}}
	for s, want := range map[string]string{"a": "a-00000001", "a-00000002": "a-00000002", "b": "b", "c": "c", "d": "d", "": ""} {
		if got := Resolve(members, s); got != want {
			t.Errorf("%q: got %q, want %q", s, got, want)
		}
	}
}
