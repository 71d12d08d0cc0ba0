package release

import (
	"runtime/debug"
	"testing"
)

const number = "release " + Number

// A program that make build has built names its commit and the day of the commit.
func TestVersionNamesTheCommit(t *testing.T) {
	builtFrom, builtOn = "0123456789abcdef", "2026-12-21"
	defer func() { builtFrom, builtOn = "", "" }()
	if got, want := Describe(), "devel-0123456789ab ("+number+", 2026-12-21)"; got != want {
		t.Errorf("it is %q, want %q", got, want)
	}
}

// A build of a tagged commit has the tag as its version, which doesn't name the commit.
func TestDescribeBuild(t *testing.T) {
	const commit = "0123456789abcdef"
	for _, test := range []struct{ version, commit, day, want string }{
		{"v0.1.0", commit, "2026-12-21", "v0.1.0 (" + number + ", 0123456789ab, 2026-12-21)"},
		{"v0.1.0", "", "", "v0.1.0 (" + number + ")"},
		{"devel-0123456789ab", commit, "2026-12-21", "devel-0123456789ab (" + number + ", 2026-12-21)"},
		{"v0.0.0-20261221093000-0123456789ab+dirty", commit, "2026-12-21", "v0.0.0-20261221093000-0123456789ab+dirty (" + number + ", 2026-12-21)"},
	} {
		if got := describeBuild(test.version, test.commit, test.day); got != test.want {
			t.Errorf("it is %q, want %q", got, test.want)
		}
	}
}

// go install records only the version of the module. For a commit without a tag, that has the date.
func TestSourceOfInstalledProgram(t *testing.T) {
	for version, want := range map[string]string{
		"v0.0.0-20261221093000-0123456789ab":        "0123456789ab 2026-12-21",
		"v0.1.1-0.20261221093000-0123456789ab":      "0123456789ab 2026-12-21",
		"v1.0.0-rc.1.0.20261221093000-0123456789ab": "0123456789ab 2026-12-21",
		"v0.1.0":  " ",
		"(devel)": " ",
	} {
		if commit, day := commitFromBuildInfo(&debug.BuildInfo{Main: debug.Module{Version: version}}); commit+" "+day != want {
			t.Errorf("%s is of %q, %q; want %q", version, commit, day, want)
		}
	}
}
