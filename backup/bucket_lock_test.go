package backup

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/metasrv/metasrv/internal/bucket/buckettest"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// nameAt returns the name for a backup of stateAt. A later revision has a later time.
func nameAt(revision uint32) Name {
	return Name{ClusterID: testCluster, Time: time.Unix(900_000_000+int64(revision), 0).UTC(), Revision: uint64(revision)}
}

func refuse(w http.ResponseWriter, r *http.Request, status int, code string) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
}

// newLockedS3 returns a server whose bucket has versioning and Object Lock. Like AWS S3, it refuses
// an upload without a checksum. It grants no permission for versions or incomplete uploads.
func newLockedS3(t *testing.T) (http.Handler, *s3mem.Backend) {
	t.Helper()
	fake, backend := buckettest.NewS3(t)
	if err := backend.SetVersioningConfiguration("backups", gofakes3.VersioningConfiguration{Status: gofakes3.VersioningEnabled}); err != nil {
		t.Fatal(err)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch query := r.URL.Query(); {
		case r.Method == http.MethodPut && !isCopy(r) && r.Header.Get("Content-Md5") == "":
			refuse(w, r, http.StatusBadRequest, "MissingChecksum")
		case query.Has("versionId"), query.Has("versions"), query.Has("versioning"), r.Method == http.MethodGet && query.Has("uploads"):
			refuse(w, r, http.StatusForbidden, "AccessDenied")
		default:
			fake.ServeHTTP(w, r)
		}
	}), backend
}

// wantVersions compares the names of all versions and delete markers, in sorted order.
func wantVersions(t *testing.T, backend *s3mem.Backend, want ...string) {
	t.Helper()
	list, err := backend.ListBucketVersions("backups", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, item := range list.Versions {
		switch v := item.(type) {
		case *gofakes3.Version:
			got = append(got, strings.TrimPrefix(v.Key, "prod/"))
		case *gofakes3.DeleteMarker:
			got = append(got, strings.TrimPrefix(v.Key, "prod/")+" deleted")
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("the bucket has the versions %q, want %q", got, want)
	}
}

func wantListed(t *testing.T, want ...Name) {
	t.Helper()
	files, err := openBucketOf(t).List(t.Context())
	if err != nil || !slices.EqualFunc(files, want, func(f File, n Name) bool { return f.Name == n }) {
		t.Errorf("the bucket has the backups %v, want %v: %v", files, want, err)
	}
}

func putObject(t *testing.T, backend *s3mem.Backend, file string) {
	t.Helper()
	if _, err := backend.PutObject("backups", "prod/"+file, map[string]string{"Last-Modified": time.Now().UTC().Format(http.TimeFormat)},
		strings.NewReader("half"), 4, nil); err != nil {
		t.Error(err)
	}
}

// A locked bucket keeps everything that is written. It gets a good backup once, even if an upload
// needs a retry, and it never gets a damaged state.
func TestLockedBucketKeepsOneVersion(t *testing.T) {
	for kind, size := range map[string]int{"one request": 100, "multipart": 16 << 20} {
		t.Run(kind, func(t *testing.T) {
			fake, backend := newLockedS3(t)
			var throttled atomic.Bool
			buckettest.Start(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPut && !throttled.Swap(true) {
					refuse(w, r, http.StatusServiceUnavailable, "SlowDown")
					return
				}
				fake.ServeHTTP(w, r)
			}))
			store, state := openBucketOf(t), stateOf(5, size)
			if info, err := store.Save(t.Context(), nameAt(5), state, nil); err != nil || info.Bytes != state.Size() {
				t.Fatalf("saved %+v: %v", info, err)
			}
			state.Meta.StateHash++
			if _, err := store.Save(t.Context(), nameAt(5), state, nil); !errors.Is(err, snapshot.ErrDamaged) {
				t.Errorf("saved a state with another hash: %v", err)
			}
			wantVersions(t, backend, nameAt(5).String())
			if err := store.Remove(t.Context(), nameAt(5)); err != nil {
				t.Error(err)
			}
			wantListed(t)
		})
	}
}

// The store damages a backup. No list has that backup, even if the store refuses to delete it.
func TestDamagedBackupIsNotListed(t *testing.T) {
	for kind, test := range map[string]struct {
		refused []string
		says    string
		listed  []Name
	}{
		"deleted": {nil, "reading it again failed", []Name{nameAt(5)}},
		"marked":  {[]string{http.MethodDelete}, "is marked as failed", []Name{nameAt(5)}},
		"neither": {[]string{http.MethodDelete, http.MethodPut}, nameAt(6).String() + " is still listed", []Name{nameAt(5), nameAt(6)}},
	} {
		t.Run(kind, func(t *testing.T) {
			fake, backend := newLockedS3(t)
			var damaged atomic.Bool
			buckettest.Start(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, nameAt(6).String()) && !damaged.Swap(true) {
					putObject(t, backend, nameAt(6).String())
				}
				if damaged.Load() && slices.Contains(test.refused, r.Method) {
					refuse(w, r, http.StatusForbidden, "AccessDenied")
					return
				}
				fake.ServeHTTP(w, r)
			}))
			putObject(t, backend, nameAt(5).String())
			_, err := openBucketOf(t).Save(t.Context(), nameAt(6), stateAt(6), nil)
			if !errors.Is(err, snapshot.ErrDamaged) || !strings.Contains(err.Error(), test.says) {
				t.Errorf("%v, want …%s…", err, test.says)
			}
			wantListed(t, test.listed...)
		})
	}
}

// A killed member of an earlier release may have left a temporary object.
func TestTemporaryObjectIsRemovedOnce(t *testing.T) {
	fake, backend := newLockedS3(t)
	buckettest.Start(t, fake)
	own, other := nameAt(5).tempName("m1"), nameAt(5).tempName("m2")
	putObject(t, backend, own)
	putObject(t, backend, other)
	for _, name := range []Name{nameAt(5), nameAt(6)} {
		if _, err := openBucketOf(t).Save(t.Context(), name, stateAt(name.Revision), nil); err != nil {
			t.Fatal(err)
		}
	}
	wantVersions(t, backend, nameAt(5).String(), nameAt(6).String(), own, own+" deleted", other)
}
