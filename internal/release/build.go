package release

import (
	"regexp"
	"runtime/debug"
	"strings"
)

// Version identifies this build: a module version, a commit, or "devel". Members compare their
// states only if it is equal, so the release number, which many commits share, can't replace it.
func Version() string {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	if commit, _ := Commit(); len(commit) >= 12 {
		return "devel-" + commit[:12]
	}
	return "devel"
}

// Describe returns what a program's version command prints after the program's name.
func Describe() string {
	commit, day := Commit()
	return describeBuild(Version(), commit, day)
}

// describeBuild returns the version, and in parentheses the release number, the commit and its date
// as far as they are known. It omits the commit if the version already contains it. The version
// comes first, because scripts compare that word with the version that a member reports.
func describeBuild(version, commit, day string) string {
	source := []string{"release " + Number}
	if commit = commit[:min(12, len(commit))]; commit != "" && !strings.Contains(version, commit) {
		source = append(source, commit)
	}
	if day != "" {
		source = append(source, day)
	}
	return version + " (" + strings.Join(source, ", ") + ")"
}

// builtFrom and builtOn are the commit hash and commit date of the build. "make build" sets them,
// because Go's own VCS stamping may be disabled.
var builtFrom, builtOn string

// pseudoVersion matches the version that Go gives to a commit without a tag, such as
// v0.1.1-0.20261221093000-0123456789ab.
var pseudoVersion = regexp.MustCompile(`[-.](\d{4})(\d\d)(\d\d)\d{6}-([0-9a-f]{12})$`)

// Commit returns the commit hash and commit date (such as 2026-12-21) of this build. Either is
// "" if unknown.
func Commit() (commit, day string) {
	commit, day = builtFrom, builtOn
	info, ok := debug.ReadBuildInfo()
	if commit != "" || !ok {
		return commit, day
	}
	return commitFromBuildInfo(info)
}

// commitFromBuildInfo returns the commit and its date from the build information.
func commitFromBuildInfo(info *debug.BuildInfo) (commit, day string) {
	if of := pseudoVersion.FindStringSubmatch(info.Main.Version); of != nil {
		commit, day = of[4], strings.Join(of[1:4], "-")
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value
		case "vcs.time":
			day, _, _ = strings.Cut(s.Value, "T")
		}
	}
	return commit, day
}
