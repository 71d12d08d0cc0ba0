package backup

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// newS3 returns an S3-compatible server with the bucket "backups".
func newS3(t *testing.T) (http.Handler, *s3mem.Backend) {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	return gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server(), backend
}

// startS3 starts a server on loopback. The environment names it.
func startS3(t *testing.T, h http.Handler) {
	t.Helper()
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	setS3(t, server.URL)
}

// setS3 names a server in the environment, and hides the credentials of the user.
func setS3(t *testing.T, address string) {
	t.Helper()
	confineTo(t, address)
	none := filepath.Join(t.TempDir(), "none")
	for name, value := range map[string]string{
		"AWS_ENDPOINT_URL_S3": address, "AWS_REGION": "us-east-1", "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret",
		"AWS_ACCESS_KEY": "", "AWS_SECRET_KEY": "", "AWS_PROFILE": "", "AWS_CONFIG_FILE": none, "AWS_SHARED_CREDENTIALS_FILE": none,
	} {
		t.Setenv(name, value)
	}
}

func TestBucket(t *testing.T) {
	fake, _ := newS3(t)
	startS3(t, fake)
	const location = "s3://backups/prod/one"
	store, err := Open(location+"/", Options{Writer: "m1"})
	if err != nil {
		t.Fatal(err)
	}
	first := Name{ClusterID: testCluster, Time: time.Unix(1_800_000_000, 0).UTC(), Revision: 5}
	second := Name{ClusterID: testCluster, Time: first.Time.Add(time.Hour), Revision: 6}
	bad := stateAt(5)
	bad.Meta.StateHash++
	if _, err := store.Save(t.Context(), first, bad, nil); !errors.Is(err, snapshot.ErrDamaged) {
		t.Errorf("saved a state with another hash: %v", err)
	}
	for _, name := range []Name{first, second} {
		if info, err := store.Save(t.Context(), name, stateAt(name.Revision), nil); err != nil || info.Revision != name.Revision {
			t.Fatalf("saved %+v: %v", info, err)
		}
	}
	files, err := store.List(t.Context())
	if err != nil || len(files) != 2 || files[0].Name != first || files[1].Name != second || files[0].Bytes != stateAt(5).Size() {
		t.Errorf("the bucket has %v, %v", files, err)
	}
	latest, err := ResolveBackupPath(t.Context(), location)
	if err != nil || latest != location+"/"+second.String() {
		t.Errorf("chose %s, %v", latest, err)
	}
	file, err := OpenFile(t.Context(), latest)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := Verify(file); err != nil || info.Revision != 6 {
		t.Errorf("read %+v, %v", info, err)
	}
	if err := file.Close(); err != nil {
		t.Error(err)
	}
	for range 2 { // it may be gone already
		if err := store.Remove(t.Context(), second); err != nil {
			t.Error(err)
		}
	}
	if _, err := OpenFile(t.Context(), latest); err == nil || !strings.Contains(err.Error(), "does not exist") {
		t.Errorf("a removed backup can be opened (error: %v)", err)
	}
}

// Faults of a bucket name what the operator can do.
func TestFaultsOfABucket(t *testing.T) {
	fake, _ := newS3(t)
	startS3(t, fake)
	list := func(location string) error {
		store, err := Open(location, Options{})
		if err != nil {
			return err
		}
		_, err = store.List(t.Context())
		return err
	}
	for location, want := range map[string]string{
		"s3://missing/a": "create the bucket", "s3:///a": "names no bucket", "gs://backups": "has the scheme gs", "": "name a folder",
	} {
		if err := list(location); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want …%s…", location, err, want)
		}
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	if err := list("s3://backups"); err == nil || !strings.Contains(err.Error(), "set AWS_ACCESS_KEY_ID") {
		t.Errorf("without credentials: %v", err)
	}
}

// Wrong keys and missing rights need different steps.
func TestRefusalsOfAStore(t *testing.T) {
	for code, want := range map[string]string{
		"InvalidAccessKeyId":    "correct AWS_ACCESS_KEY_ID",
		"SignatureDoesNotMatch": "correct AWS_SECRET_ACCESS_KEY",
		"AccessDenied":          "the right to list",
	} {
		t.Run(code, func(t *testing.T) {
			startS3(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(http.StatusForbidden)
				_, _ = w.Write([]byte("<Error><Code>" + code + "</Code><Message>Refused.</Message></Error>"))
			}))
			store, err := Open("s3://backups", Options{})
			if err == nil {
				_, err = store.List(t.Context())
			}
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want …%s…", err, want)
			}
		})
	}
}
