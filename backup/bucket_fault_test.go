package backup

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/minio/minio-go/v7"

	"github.com/metasrv/metasrv/internal/bucket/buckettest"
)

func openBucketOf(t *testing.T) *bucketStore {
	t.Helper()
	b, err := openBucket("s3://backups/prod", Options{Writer: "m1"})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func isCopy(r *http.Request) bool { return r.Header.Get("X-Amz-Copy-Source") != "" }

// Another member becomes the metasrv leader while a backup is checked.
func TestInterruptedBackupLeavesNothing(t *testing.T) {
	fake, backend := buckettest.NewS3(t)
	ctx, cancel := context.WithCancel(t.Context())
	buckettest.Start(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, nameSuffix) {
			cancel()
			<-r.Context().Done() // a response could overtake the cancellation
			return
		}
		fake.ServeHTTP(w, r)
	}))
	name := Name{ClusterID: testCluster, Time: time.Unix(1_800_000_000, 0).UTC(), Revision: 5}
	if _, err := openBucketOf(t).Save(ctx, name, stateAt(5), nil); !errors.Is(err, context.Canceled) {
		t.Errorf("saved after the end: %v", err)
	}
	left, err := backend.ListBucket("backups", nil, gofakes3.ListBucketPage{})
	if err != nil || len(left.Contents) > 0 {
		t.Errorf("the bucket has %d objects: %v", len(left.Contents), err)
	}
}

// The member was killed during an upload. Its parts would take space forever, and no list of
// objects has them.
func TestAbandonedUploadIsRemoved(t *testing.T) {
	fake, _ := buckettest.NewS3(t)
	buckettest.Start(t, fake)
	store := openBucketOf(t)
	name := Name{ClusterID: testCluster, Time: time.Unix(1_800_000_000, 0).UTC(), Revision: 5}
	core := minio.Core{Client: store.Client}
	later, foreign := name, nameAt(4)
	later.Time, foreign.Incarnation = name.Time.Add(time.Second), 1
	want := []string{foreign.String(), later.String(), name.tempName("m2")}
	for _, file := range append([]string{nameAt(4).String(), name.tempName("m1")}, want...) {
		if _, err := core.NewMultipartUpload(t.Context(), "backups", "prod/"+file, minio.PutObjectOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := store.Save(t.Context(), name, stateAt(5), nil); err != nil {
		t.Fatal(err)
	}
	var left []string
	for upload := range store.Client.ListIncompleteUploads(t.Context(), "backups", "prod/", true) {
		left = append(left, strings.TrimPrefix(upload.Key, "prod/"))
	}
	if !slices.Equal(left, want) {
		t.Errorf("there are unfinished uploads %v, want %v", left, want)
	}
}

// A store lists 1,000 objects at a time.
func TestLongListOfABucket(t *testing.T) {
	fake, backend := buckettest.NewS3(t)
	buckettest.Start(t, fake)
	const count = 1100
	for i := range uint64(count) {
		name := Name{ClusterID: testCluster, Time: time.Unix(1_800_000_000+int64(i), 0), Revision: i}
		if _, err := backend.PutObject("backups", "prod/"+name.String(), nil, bytes.NewReader(nil), 0, nil); err != nil {
			t.Fatal(err)
		}
	}
	files, err := openBucketOf(t).List(t.Context())
	if err != nil || len(files) != count || files[count-1].Revision != count-1 {
		t.Errorf("the list has %d backups, want %d: %v", len(files), count, err)
	}
}
