package bench

import (
	"errors"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// startMember starts a cluster of one member, and returns a client.
func startMember(t *testing.T) *client.Client {
	t.Helper()
	cfg := server.Default()
	cfg.NodeID, cfg.DataDir = "m1", t.TempDir()
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Logger = discardLogger
	s, err := server.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	c, err := client.New(client.Config{Endpoints: []string{s.GRPCAddr()}, Logger: discardLogger})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// A measurement overwrites and deletes keys under its prefix only if the options allow it.
func TestKeysOfOthersAreKept(t *testing.T) {
	c := startMember(t)
	k := &KeySpace{Prefix: "metactl-bench/", Keys: 1, ValueSize: 1}
	if err := k.checkOverwrite(t.Context(), c, &Options{}); err != nil {
		t.Errorf("without keys: %v", err)
	}
	if _, err := c.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte("metactl-bench/x"), Value: []byte("theirs")}); err != nil {
		t.Fatal(err)
	}
	err := k.checkOverwrite(t.Context(), c, &Options{})
	if _, wrong := errors.AsType[*OptionError](err); !wrong || !strings.Contains(err.Error(), `"metactl-bench/x"`) {
		t.Errorf("keys of somebody: %v", err)
	}
	if err := k.checkOverwrite(t.Context(), c, &Options{Confirmed: true}); err != nil {
		t.Errorf("with --yes: %v", err)
	}
}

func TestPrefixEnd(t *testing.T) {
	for prefix, want := range map[string]string{"a": "b", "a\xff": "b", "\xff\xff": "\x00", "ab/": "ab0"} {
		if got := string(prefixEnd([]byte(prefix))); got != want {
			t.Errorf("prefixEnd(%q) = %q, want %q", prefix, got, want)
		}
	}
}
