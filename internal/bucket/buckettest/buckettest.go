// Package buckettest gives tests an S3-compatible server on loopback. It hides the user's
// credentials, and keeps the S3 library from dialing any other address.
package buckettest

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"
)

// NewS3 returns an S3-compatible server with the bucket "backups".
func NewS3(t testing.TB) (http.Handler, *s3mem.Backend) {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	return gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server(), backend
}

// Start starts a server on loopback. The environment names it.
func Start(t testing.TB, h http.Handler) {
	t.Helper()
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	SetEnv(t, server.URL)
}

// SetEnv names a server in the environment, and hides the credentials of the user.
func SetEnv(t testing.TB, address string) {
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

// SetDialer replaces all transports of the S3 library by one that has no proxy, and uses dial.
func SetDialer(t testing.TB, dial func(ctx context.Context, network, addr string) (net.Conn, error)) {
	ofLibrary, standard := minio.DefaultTransport, http.DefaultTransport
	t.Cleanup(func() { minio.DefaultTransport, http.DefaultTransport = ofLibrary, standard })
	http.DefaultTransport = &http.Transport{DialContext: dial}
	minio.DefaultTransport = func(bool) (*http.Transport, error) {
		return &http.Transport{DialContext: dial, DisableCompression: true}, nil
	}
}

// confineTo hides the roles of the user, and refuses all addresses except the mock at url.
func confineTo(t testing.TB, url string) {
	for _, name := range []string{
		"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI",
		"METASRV_BACKUP_INSTANCE_ROLE", "AWS_ROLE_ARN", "AWS_ENDPOINT_URL", "AWS_EC2_METADATA_DISABLED",
		"AWS_CONTAINER_AUTHORIZATION_TOKEN", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
	} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_ENDPOINT_URL_STS", url+"/sts")
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", url+"/")
	SetDialer(t, func(ctx context.Context, network, addr string) (net.Conn, error) {
		if "http://"+addr != url {
			t.Errorf("refused to dial %s", addr)
			return nil, errors.New("not the address of the mock")
		}
		return (&net.Dialer{}).DialContext(ctx, network, addr)
	})
}
