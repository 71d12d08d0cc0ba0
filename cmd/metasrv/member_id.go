package main

import (
	"fmt"
	"os"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/server"
)

const (
	memberIDFlag = "member-id"
	// legacyMemberIDFlag is a hidden alias of --member-id, kept for existing scripts.
	legacyMemberIDFlag = "node-id"
)

// addMemberIDFlag adds --member-id and its hidden alias --node-id.
func addMemberIDFlag(flags *pflag.FlagSet, id *string, usage string) {
	flags.StringVar(id, memberIDFlag, "", usage)
	flags.String(legacyMemberIDFlag, "", "older name of --"+memberIDFlag)
	_ = flags.MarkHidden(legacyMemberIDFlag) // it fails only if the flag doesn't exist
}

// resolveMemberID sets --member-id from the flag, its alias --node-id, or their environment
// variables. The command line takes precedence. It is an error if one source sets the two names to
// different values.
func resolveMemberID(flags *pflag.FlagSet) error {
	if flags.Lookup(legacyMemberIDFlag) == nil {
		return nil
	}
	for _, source := range []struct {
		value func(flag string) (value string, given bool)
		name  func(flag string) string
	}{
		{
			func(flag string) (string, bool) { f := flags.Lookup(flag); return f.Value.String(), f.Changed },
			func(flag string) string { return "--" + flag },
		},
		{
			func(flag string) (string, bool) { v := os.Getenv(server.EnvName(flag)); return v, v != "" },
			server.EnvName,
		},
	} {
		id, given := source.value(memberIDFlag)
		older, olderGiven := source.value(legacyMemberIDFlag)
		current, former := source.name(memberIDFlag), source.name(legacyMemberIDFlag)
		switch {
		case given && olderGiven && id != older:
			return &usageError{fmt.Errorf("%s is %q, but %s is %q. %s is the older name of %s: give only one of them",
				current, id, former, older, former, current)}
		case olderGiven:
			return flags.Set(memberIDFlag, older)
		case given:
			return flags.Set(memberIDFlag, id)
		}
	}
	return nil
}
