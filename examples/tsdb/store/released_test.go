package store_test

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// The data folders of a release open with their identity, and with the definition, state, log and
// rows of each replica. testdata/record.sh says how the folders were made.
func TestFoldersOfARelease(t *testing.T) {
	t.Parallel()
	for _, commit := range []string{"04c172bf", "1e2c449e"} {
		t.Run(commit, func(t *testing.T) { checkFolders(t, "testdata/"+commit) })
	}
}

func checkFolders(t *testing.T, fixture string) {
	dir := t.TempDir()
	archive, err := zip.OpenReader(fixture + ".zip")
	if err == nil {
		err = errors.Join(os.CopyFS(dir, archive), archive.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	for _, node := range []metasrv.NodeID{1, 2} {
		s, err := store.Open(t.Context(), store.Config{Folder: filepath.Join(dir, fmt.Sprintf("node%d", node)), NodeID: node})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		fmt.Fprintf(&got, "node %d cluster %d storage %s\n", node, s.ClusterID(), s.StorageUUID())
		for _, r := range s.Replicas() {
			describeReplica(t, &got, r)
			describeLogAndRetry(t, &got, r)
		}
	}
	want, err := os.ReadFile(fixture + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got.String()); diff != "" {
		t.Errorf("the folders differ from %s.txt (-want +got):\n%s", fixture, diff)
	}
}

func describeReplica(t *testing.T, w io.Writer, r *store.Replica) {
	t.Helper()
	if err := r.DamageError(); err != nil {
		t.Fatal(err)
	}
	d, s := r.Definition(), r.State()
	fmt.Fprintf(w, "table %s region %s replica %s\n", d.GetTableName().GetTableName(), r.Region(), r.ID())
	fmt.Fprintf(w, "  %s demoted %t epoch %d after %d conf %d end %d/%d committed %d\n",
		s.Role, s.Demoted, s.LeaderEpoch, s.EpochStart, s.ConfVersion, s.LogEpoch, s.StoredSeq, s.Committed)
	fmt.Fprintf(w, "  definition %s\n  config %s\n", compactJSON(t, d), compactJSON(t, s.Config))
	var rows []string
	for _, row := range query(t, r, &tsdbpb.QueryRequest{Columns: names(d.GetSchema())}) {
		rows = append(rows, fmt.Sprintf("  row %v\n", row))
	}
	slices.Sort(rows)
	fmt.Fprint(w, strings.Join(rows, ""))
}

// describeLogAndRetry writes the log of r, and checks that a region leader recognizes a retry of
// each record.
func describeLogAndRetry(t *testing.T, w io.Writer, r *store.Replica) {
	t.Helper()
	records, previous, err := r.ReadLog(t.Context(), r.State().LogFirst, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintf(w, "  log after %d/%d\n", previous.Epoch, previous.Seq)
	for _, record := range records {
		fmt.Fprintf(w, "    %s\n", compactJSON(t, record))
		if r.State().Leads() && len(write(t, r, string(record.GetWriteId()), record.GetRows()).Records) > 0 {
			t.Errorf("region %s has stored write %d again", r.Region(), record.GetSeq())
		}
	}
}

// compactJSON returns m without the random spaces of protojson.
func compactJSON(t *testing.T, m proto.Message) string {
	t.Helper()
	var b bytes.Buffer
	text, err := protojson.Marshal(m)
	if err = errors.Join(err, json.Compact(&b, text)); err != nil {
		t.Fatal(err)
	}
	return b.String()
}
