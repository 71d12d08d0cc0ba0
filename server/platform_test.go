package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Only checks the options. Nothing is sent.
func TestPlatformOptions(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(secret, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, test := range []struct{ url, file, text, want string }{
		{"", "", "", ""},
		{"http://127.0.0.1:1/advice", secret, "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n", ""},
		{"http://127.0.0.1:1/advice", secret, "password", "platform-secret-file"},
		{"http://127.0.0.1:1/advice", secret + "2", "", "platform-secret-file"},
		{"http://127.0.0.1:1/advice", "", "", "platform-secret-file"},
		{"", secret, "", "platform-url"},
		{"127.0.0.1:1", secret, "", "platform-url"},
	} {
		write(test.text)
		cfg := Default()
		cfg.NodeID, cfg.DataDir, cfg.PlatformURL, cfg.PlatformSecretFile = "m1", t.TempDir(), test.url, test.file
		err := cfg.Validate()
		if err == nil {
			platform, failure := cfg.newPlatformClient()
			if err = failure; err == nil && (platform != nil) != (test.url != "") {
				t.Errorf("URL %q: the platform is %v", test.url, platform)
			}
		}
		if (err == nil) != (test.want == "") || err != nil && !strings.HasPrefix(err.Error(), "--"+test.want+" ") {
			t.Errorf("URL %q, file %q with %q: %v, want an error of %q", test.url, test.file, test.text, err, test.want)
		}
	}
}

// The file with the authorization is checked at the start, and read again for each attempt.
func TestPlatformAuthorizationFile(t *testing.T) {
	cfg, dir := Default(), t.TempDir()
	cfg.NodeID, cfg.DataDir, cfg.PlatformAuthorizationFile = "m1", dir, filepath.Join(dir, "token")
	write := func(file, text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := cfg.Validate(); err == nil || !strings.HasPrefix(err.Error(), "--platform-url ") {
		t.Errorf("without a URL: %v", err)
	}
	cfg.PlatformURL, cfg.PlatformSecretFile = "http://platform.test", filepath.Join(dir, "secret")
	write(cfg.PlatformSecretFile, "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
	if _, err := cfg.newPlatformClient(); err == nil || !strings.HasPrefix(err.Error(), "--platform-authorization-file ") {
		t.Errorf("without the file: %v", err)
	}
	write(cfg.PlatformAuthorizationFile, "first\n")
	p, err := cfg.newPlatformClient()
	if err != nil {
		t.Fatal(err)
	}
	write(cfg.PlatformAuthorizationFile, "second\n")
	if got, err := p.Authorization(); got != "Bearer second" || err != nil {
		t.Errorf("after the token was renewed: %q, %v", got, err)
	}
}
