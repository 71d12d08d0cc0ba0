package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The settings in use say where each value comes from, and have no secrets. They are a valid
// configuration file.
func TestSettingsInUse(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "metasrv.toml")
	text := "member-id = \"m9\"\nplatform-url = \"https://hooks.example.org/T0/sEcReT?token=hush\"\ninitial-cluster = [\"m1=a:1\", \"m2=b:1\"]\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("METASRV_MIN_FREE_DISK", "1 GiB")
	_, flags := newServerFlagSet()
	if err := flags.Parse([]string{"--member-id", "m1"}); err != nil {
		t.Fatal(err)
	}
	from := &configSources{path: file, commandLine: commandLineFlags(flags)}
	if err := from.fillUnsetFlags(flags); err != nil {
		t.Fatal(err)
	}
	inUse := collectSettings(flags, from)
	for _, want := range []string{
		"member-id = \"m1\"  # command line\n",
		"platform-url = \"https://hooks.example.org/HIDDEN\"  # " + file + ":2\n",
		"initial-cluster = [\"m1=a:1\", \"m2=b:1\"]  # " + file + ":3\n",
		"min-free-disk = \"1GiB\"  # METASRV_MIN_FREE_DISK\n",
		"\nlog-level = \"info\"\n",
	} {
		if !strings.Contains(string(inUse.toConfigFile()), want) {
			t.Errorf("the settings lack %s:\n%s", want, inUse.toConfigFile())
		}
	}
	_, next := newServerFlagSet()
	if err := next.Parse([]string{"--log-level", "debug"}); err != nil {
		t.Fatal(err)
	}
	inUse.update(next.Lookup("log-level"), &configSources{commandLine: commandLineFlags(next)})
	if want := "log-level = \"debug\"  # command line\n"; !strings.Contains(string(inUse.toConfigFile()), want) {
		t.Errorf("after a change, the settings lack %s:\n%s", want, inUse.toConfigFile())
	}

	again := filepath.Join(dir, "again.toml")
	if err := os.WriteFile(again, inUse.toConfigFile(), 0o600); err != nil {
		t.Fatal(err)
	}
	_, flags = newServerFlagSet()
	if err := (&configSources{path: again}).fillUnsetFlags(flags); err != nil {
		t.Errorf("the settings can't be read again: %v", err)
	}
}

func TestSecretsInURLs(t *testing.T) {
	for value, want := range map[string]string{
		"/var/lib/metasrv":         "/var/lib/metasrv",
		"s3://bucket/folder":       "s3://bucket/folder",
		"http://platform:80":       "http://platform:80",
		"http://platform/":         "http://platform/",
		"http://ann:pass@platform": "http://platform/HIDDEN",
		"http://platform?a=pass":   "http://platform/HIDDEN",
		"http://platform/#pass":    "http://platform/HIDDEN",
		"http://platform/pass":     "http://platform/HIDDEN",
		"http://pass\x7f":          "HIDDEN",
	} {
		if got := redactURL(value); got != want {
			t.Errorf("%q is shown as %q, want %q", value, got, want)
		}
	}
}
