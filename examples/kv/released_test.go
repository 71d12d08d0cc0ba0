package main

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/replicated"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/devtools/kitfolders"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
)

// A cluster starts from the data folders of a release, with all replicas, keys and write ids.
// testdata/record.sh says how the folders were made.
func TestFoldersOfARelease(t *testing.T) {
	// The values of a table begin with these words, for ten keys each.
	merged := []string{"", "first", "split", "merged", "restarted", "restarted"}
	halves := []string{"before", "before", "after", "after"}
	for _, release := range []struct {
		commit string
		tables map[string][]string
		// The id of the write of key12 is in a snapshot, and the id for key59 is in a log.
		writeIDs map[string]string
	}{
		{"04c172bf", map[string][]string{"t": merged}, map[string]string{"key12": "XKO5DLDIV6LAHKNGZDJTRYVLK2", "key59": "HA6XXCPKLOR4IUWU5YUVNB3LET"}},
		{"1e2c449e", map[string][]string{"t": merged, "halves": halves}, map[string]string{"key12": "KUW74VWYTCNI74VSYBC2RO47KJ", "key59": "V4QTNSGHXCPEY5UKI2QOZO7MMY"}},
	} {
		t.Run(release.commit, func(t *testing.T) {
			dir := kitfolders.Unpack(t, "testdata/"+release.commit+".zip")
			synctest.Test(t, func(t *testing.T) {
				host := new(memnet.Net).Host(memberAddr)
				startMember(t, host, dir)
				reports := ""
				for id := range metasrv.NodeID(3) {
					reports += startDatanode(t, host, dir, id+1)
				}
				kitfolders.CheckText(t, "testdata/"+release.commit+".txt", reports)

				db := connect(t, host)
				for key, id := range release.writeIDs {
					retryWrite(t, host, db, key, id)
				}
				for table, words := range release.tables {
					checkValues(t, db, table, words)
				}
			})
		})
	}
}

// checkValues expects that key i has the value words[i/10] followed by i. An empty word stands for
// deleted keys.
func checkValues(t *testing.T, db *replicated.Client, table string, words []string) {
	for i := range 10 * len(words) {
		want := words[i/10]
		if want != "" {
			want += fmt.Sprint(i)
		}
		if got, err := db.Read(t.Context(), table, fmt.Sprint("key", i), nil); err != nil || string(got) != want {
			t.Errorf("key%d of table %s: got %q, %v, want %q", i, table, got, err, want)
		}
	}
}

// retryWrite sends another value under the id of a recorded write. It must have no effect.
func retryWrite(t *testing.T, host *memnet.Host, db *replicated.Client, key, id string) {
	f := frontend.New(db.Metasrv())
	defer f.Close()
	must(t, f.Do(t.Context(), frontend.TableName("t"), frontend.Key(key), func(ctx context.Context, to *metasrvpb.Peer, route *datanodepb.Route) error {
		conn, err := grpc.NewClient("passthrough:///"+to.GetAddr(), dialOptions(host)...)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = datanodepb.NewDatanodeClient(conn).Write(ctx, &datanodepb.WriteRequest{Route: route, Key: []byte(key), Value: []byte("applied twice"), WriteId: []byte(id)})
		return err
	}))
}
