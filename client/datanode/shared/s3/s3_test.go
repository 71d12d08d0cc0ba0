package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/bucket/buckettest"
	"github.com/metasrv/metasrv/internal/devtools/storetest"
)

func open(t *testing.T, location string) shared.Store {
	t.Helper()
	store, err := Open(location)
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestContract(t *testing.T) {
	fake, _ := buckettest.NewS3(t)
	buckettest.Start(t, fake)
	for _, location := range []string{"s3://backups/a", "s3://backups/ab/c/", t.TempDir()} {
		storetest.CheckContract(t, open(t, location))
	}
	if _, err := Open("gs://backups"); err == nil || !strings.Contains(err.Error(), "has the scheme gs") {
		t.Errorf("another scheme: %v", err)
	}
}

func TestMistypedBucketIsNoFolder(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, location := range []string{"s3:/bucket", "s3:bucket", "S3:/bucket"} {
		if _, err := Open(location); err == nil || !strings.Contains(err.Error(), "s3://BUCKET/PREFIX") {
			t.Errorf("%s: %v", location, err)
		}
	}
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%[1]s</Message></Error>", code)
}

func TestConflictIsRepeated(t *testing.T) {
	fake, _ := buckettest.NewS3(t)
	var requests atomic.Int32
	buckettest.Start(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1)%3 != 0 {
			refuse(w, http.StatusConflict, "ConditionalRequestConflict")
			return
		}
		fake.ServeHTTP(w, r)
	}))
	store := open(t, "s3://backups")
	for _, want := range []error{nil, shared.ErrExists} {
		if err := store.Create(t.Context(), "a", []byte("a")); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestLostResponseIsNotErrExists(t *testing.T) {
	fake, _ := buckettest.NewS3(t)
	var requests atomic.Int32
	buckettest.Start(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		fake.ServeHTTP(httptest.NewRecorder(), r)
		refuse(w, http.StatusInternalServerError, "InternalError")
	}))
	err := open(t, "s3://backups").Create(t.Context(), "a", []byte("a"))
	if err == nil || !strings.Contains(err.Error(), "InternalError") || requests.Load() != 1 {
		t.Errorf("got %v after %d requests", err, requests.Load())
	}
}

// A fault must not look like a missing object, an empty list or a deletion.
func TestFaultsAreErrors(t *testing.T) {
	fake, _ := buckettest.NewS3(t)
	buckettest.Start(t, fake)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, test := range []struct {
		ctx            context.Context
		location, want string
	}{
		{t.Context(), "s3://missing", "create the bucket"},
		{cancelled, "s3://backups", "context canceled"},
	} {
		store := open(t, test.location)
		_, getErr := store.Get(test.ctx, "a")
		_, listErr := store.List(test.ctx, "", "")
		for i, err := range []error{getErr, listErr, store.Create(test.ctx, "a", nil), store.Delete(test.ctx, []string{"a"})} {
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("call %d: got %v, want %q", i, err, test.want)
			}
		}
	}
}

func TestOnlyThisPackageLinksAnS3Library(t *testing.T) {
	const client = "github.com/metasrv/metasrv/client"
	out, err := exec.CommandContext(t.Context(), "go", "list", "-f", "{{.ImportPath}} {{.Deps}}", client+"/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	var linking []string
	for line := range strings.Lines(string(out)) {
		if name, deps, _ := strings.Cut(line, " "); strings.Contains(deps, "github.com/minio/") || strings.Contains(deps, "github.com/aws/") {
			linking = append(linking, name)
		}
	}
	// The test cluster links the server, which stores backups on S3.
	if !slices.Equal(linking, []string{client + "/datanode/replicatedtest", client + "/datanode/shared/s3"}) {
		t.Errorf("an S3 library is linked by %v", linking)
	}
}
