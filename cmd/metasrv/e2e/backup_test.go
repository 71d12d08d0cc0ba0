package e2e

import (
	"encoding/json"
	"net/http/httptest"
	"os/exec"
	"strconv"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// latestRevision returns the revision of the latest backup in a folder or a bucket.
func latestRevision(t *testing.T, location string) uint64 {
	t.Helper()
	out, err := exec.Command(metactl, "backup", "list", location, "-o", "json").Output()
	var list struct {
		Backups []struct{ Revision string }
	}
	if err != nil || json.Unmarshal(out, &list) != nil {
		t.Fatalf("list the backups: %v\n%s", err, out)
	}
	if len(list.Backups) == 0 {
		return 0
	}
	revision, err := strconv.ParseUint(list.Backups[len(list.Backups)-1].Revision, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return revision
}

// The next metasrv leader goes on with the backups. When all members are lost, a new cluster begins
// with the latest backup.
func TestBackupsOutliveTheCluster(t *testing.T) {
	t.Run("folder", func(t *testing.T) { backupsOutliveTheCluster(t, t.TempDir()) })
	t.Run("bucket", func(t *testing.T) {
		backend := s3mem.New()
		if err := backend.CreateBucket("backups"); err != nil {
			t.Fatal(err)
		}
		store := httptest.NewServer(gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
		t.Cleanup(store.Close)
		for name, value := range map[string]string{
			"AWS_ENDPOINT_URL_S3": store.URL, "AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
		} {
			t.Setenv(name, value) // the members have it, too
		}
		backupsOutliveTheCluster(t, "s3://backups/prod")
	})
}

func backupsOutliveTheCluster(t *testing.T, location string) {
	c := newCluster(t, "--backup-to", location, "--backup-interval", "1s", "--backup-retain", "3")
	cl := c.client()
	save := func(key string) {
		t.Helper()
		put, err := cl.Store().Put(t.Context(), &metasrvpb.PutRequest{Key: []byte(key), Value: []byte("v")})
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "a backup has "+key, func() bool { return latestRevision(t, location) >= put.Header.Revision })
	}
	save("a")
	c.kill(c.leader())
	save("b")
	for _, m := range c.members {
		c.kill(m)
	}

	restored := c.add(t.TempDir(), "r1")
	out, err := exec.Command(metactl, "backup", "restore", location,
		"--member-id", restored.ID, "--data-dir", restored.Dir, "--raft-addr", restored.Raft).CombinedOutput()
	if err != nil {
		t.Fatalf("restore: %v\n%s", err, out)
	}
	resp, err := c.startSingle(restored).Store().Range(t.Context(), &metasrvpb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("c")})
	if err != nil || len(resp.Kvs) != 2 {
		t.Errorf("%d keys are there, want 2: %v", len(resp.GetKvs()), err)
	}
}
