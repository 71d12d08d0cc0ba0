package main

import (
	"fmt"
	"os"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/server"
)

const (
	memberIDFlag = "member-id"
	// olderMemberIDFlag is the older name of memberIDFlag. Scripts still use it.
	olderMemberIDFlag = "node-id"
)

// registerMemberID adds the flag for the name of the member. The help has only its current name.
func registerMemberID(flags *pflag.FlagSet, id *string, usage string) {
	flags.StringVar(id, memberIDFlag, "", usage)
	flags.String(olderMemberIDFlag, "", "older name of --"+memberIDFlag)
	_ = flags.MarkHidden(olderMemberIDFlag) // it fails only if the flag doesn't exist
}

// resolveMemberID sets --member-id, which may be given by its older name, or in the environment.
// The command line wins over the environment. If both names are given in one place, their values
// must be the same.
func resolveMemberID(flags *pflag.FlagSet) error {
	if flags.Lookup(olderMemberIDFlag) == nil {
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
		older, olderGiven := source.value(olderMemberIDFlag)
		current, former := source.name(memberIDFlag), source.name(olderMemberIDFlag)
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
