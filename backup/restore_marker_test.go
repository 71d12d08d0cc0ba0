package backup

import (
	"errors"
	"testing"

	"github.com/metasrv/metasrv/internal/bucket/buckettest"
)

func TestRestoreMarker(t *testing.T) {
	fake, _ := buckettest.NewS3(t)
	buckettest.Start(t, fake)
	folder := t.TempDir()
	for source, sameSource := range map[string]string{
		folder: folder + "/", "s3://backups/prod": "s3://backups/prod/", "s3://backups/prod/a.snap": "s3://backups/prod/a.snap",
	} {
		marker, err := (Options{}).OpenRestoreMarker(t.Context(), source, "", 1)
		if err == nil {
			err = marker.Save(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			id    string
			nonce uint64
			want  error
		}{{"", 1, nil}, {"", 2, ErrRestoreUsed}, {"again", 2, nil}} {
			if _, err := (Options{}).OpenRestoreMarker(t.Context(), sameSource, c.id, c.nonce); !errors.Is(err, c.want) {
				t.Errorf("%s with the id %q into folder %d: got %v, want %v", source, c.id, c.nonce, err, c.want)
			}
		}
	}
}
