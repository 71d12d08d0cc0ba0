package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
)

// maxLivezBytes is the maximum number of bytes that CheckAlive reads from the /livez response.
const maxLivezBytes = 64 << 10

// CheckAlive probes the /livez endpoint of the member that runs on dataDir. It returns an error if
// the process should be restarted or does not respond. A member that is partitioned from its peers
// counts as alive.
func CheckAlive(ctx context.Context, dataDir string) error {
	name := filepath.Join(dataDir, lockFileName)
	content, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("no member has started on the data folder %s", dataDir)
	}
	if err != nil {
		return err
	}
	lock := parseLockFile(string(content))
	if lock.httpURL == "" {
		return fmt.Errorf("member %s has not opened its HTTP port yet", lock.owner)
	}
	transport := &http.Transport{
		DisableKeepAlives: true,
		// Skip verification, as Kubernetes probes do, because the certificate may not cover the
		// local address. The request contains no secrets.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, lock.httpURL+"/livez", http.NoBody)
	if err != nil {
		return fmt.Errorf("%s has a wrong address: %w", name, err)
	}
	response, err := transport.RoundTrip(r)
	if err != nil {
		return fmt.Errorf("member %s does not answer at %s: %w", lock.owner, lock.httpURL, err)
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(response.Body, maxLivezBytes))
	if err != nil {
		return fmt.Errorf("member %s does not answer at %s: %w", lock.owner, lock.httpURL, err)
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("member %s is not alive:\n%s", lock.owner, strings.TrimSpace(string(text)))
	}
	return nil
}
