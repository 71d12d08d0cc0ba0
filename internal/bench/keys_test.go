package bench

import (
	"errors"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A measurement overwrites and deletes keys under its prefix only if the options allow it.
func TestKeysOfOthersAreKept(t *testing.T) {
	host := new(memnet.Net).Host("127.0.0.1")
	member := membertest.Start(t, membertest.Config(t, host, "127.0.0.1"))
	options := []grpc.DialOption{grpc.WithContextDialer(host.Dial), grpc.WithTransportCredentials(insecure.NewCredentials())}
	c := membertest.Connect(t, member, client.Config{Logger: discardLogger, DialOptions: options})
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
