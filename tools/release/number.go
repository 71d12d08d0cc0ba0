package main

import (
	"context"
	"fmt"
	"regexp"
	"strings"
)

const numberFile = "internal/release/release.go"

var numberLine = regexp.MustCompile(`(?m)^const Number = "(.+)"$`)

// number returns the release number that the programs of a commit print, such as 0.4.0.
func (r repository) number(ctx context.Context, commit string) (string, error) {
	source, err := r.git(ctx, "show", commit+":"+numberFile)
	if err != nil {
		return "", err
	}
	found := numberLine.FindStringSubmatch(source)
	if found == nil {
		return "", fmt.Errorf("%s has no constant Number", numberFile)
	}
	return found[1], nil
}

// checkNumber returns an error unless the commit may be released as version.
func (r repository) checkNumber(ctx context.Context, commit, version string) error {
	number, err := r.number(ctx, commit)
	if err != nil {
		return err
	}
	if version != "v"+number || strings.HasSuffix(number, "-dev") {
		return fmt.Errorf(`this commit can't be released as %s, because %s says %s: see "Releasing" in CONTRIBUTING.md`, version, numberFile, number)
	}
	return nil
}
