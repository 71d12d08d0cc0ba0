package debugcmd

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Names come from the cluster. None may lead out of the folder of the bundle.
func TestNamesInBundles(t *testing.T) {
	for name, want := range map[string]string{"m1": "m1", "../../m1": "_.._.._m1", "127.0.0.1:3002": "127.0.0.1_3002", "..": "_..", "a\nb": "a_b"} {
		if got := safeFileName(name); got != want {
			t.Errorf("%q becomes %q, want %q", name, got, want)
		}
	}
}

func TestAttributesOfNodesAreHidden(t *testing.T) {
	list, err := output.ToJSON(&metasrvpb.ListNodesResponse{Nodes: []*metasrvpb.Node{{
		Info: &metasrvpb.NodeInfo{Labels: map[string]string{"zone": "a"}, Attrs: map[string]string{"dsn": "secret\n}", "a\": \"b": "secret"}},
		Stat: &metasrvpb.NodeStat{Attrs: map[string]string{"k": "secret"}, Load: 1.5},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	var shown bytes.Buffer
	if err := output.WriteJSON(output.NewPrinter(&shown), list); err != nil {
		t.Fatal(err)
	}
	got := redactAttributes(shown.Bytes())
	if !json.Valid(got) || bytes.Contains(got, []byte("secret")) || bytes.Count(got, []byte(`"HIDDEN"`)) != 3 || !bytes.Contains(got, []byte(`"zone": "a"`)) {
		t.Errorf("the list is %s", got)
	}
}
