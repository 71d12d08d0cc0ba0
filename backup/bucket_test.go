package backup

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/bucket/buckettest"
	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

func TestBucket(t *testing.T) {
	fake, _ := buckettest.NewS3(t)
	buckettest.Start(t, fake)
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
	fake, _ := buckettest.NewS3(t)
	buckettest.Start(t, fake)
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
			buckettest.Start(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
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

func TestInstanceRoleIsAnOption(t *testing.T) {
	fake, _ := buckettest.NewS3(t)
	buckettest.Start(t, fake)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	for allowed, want := range map[bool]string{false: "there are no credentials", true: "the instance's role can't be used"} {
		_, err := Options{InstanceRole: &allowed}.ResolveBackupPath(t.Context(), "s3://backups")
		wantError(t, err, want)
	}
}
