package main

import (
	"cmp"
	"fmt"
	"net"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/cmd/internal/configfile"
	"github.com/metasrv/metasrv/server"
)

var (
	// shellVariablePattern matches the shell syntax $NAME and $(…), which configuration files don't
	// expand. It omits ~ and ${NAME}, because the parser already rejects them.
	shellVariablePattern = regexp.MustCompile(`\$[A-Za-z_]\w*|\$\([^)]*\)`)
	// remotePathPattern matches a remote path in mount or scp syntax, such as nas:/export or
	// ann@nas:backups.
	remotePathPattern = regexp.MustCompile(`^[\w.@-]+:`)
)

// suspiciousValueWarnings returns warnings about values that are valid, but probably not what was
// meant.
func suspiciousValueWarnings(file *configfile.File, flags *pflag.FlagSet) (warnings []string) {
	for _, s := range file.Settings {
		for _, value := range s.Values {
			if doubt := suspiciousValueWarning(flags.Lookup(s.Name), value); doubt != "" {
				warnings = append(warnings, fmt.Sprintf("line %d: %s %s", s.Line, s.Name, doubt))
			}
		}
	}
	return warnings
}

// suspiciousValueWarning returns a warning about the value of a flag, or "".
func suspiciousValueWarning(flag *pflag.Flag, value string) string {
	if flag == nil {
		return ""
	}
	number, err := strconv.ParseUint(value, 10, 64)
	switch found := shellVariablePattern.FindString(value); {
	case found != "":
		return fmt.Sprintf("has %s, which is not replaced in this file. Write the value itself, or set %s in the environment", found, server.EnvName(flag.Name))
	case flag.Value.Type() == "size" && err == nil && number > 0 && number < 1<<20:
		return fmt.Sprintf(`is %d bytes, because it has no unit. For megabytes, write "%dMiB"`, number, number)
	case (flag.Name == "backup-to" || flag.Name == "data-dir") && remotePathPattern.MatchString(value) && !strings.Contains(value, "://"):
		return fmt.Sprintf("is the local folder ./%s, not a folder on another machine. Mount that folder, and name the mount point", value)
	}
	return ""
}

// loopbackAddrWarning returns a warning if a member of a multi-machine cluster advertises a
// client address that other machines can't reach. Otherwise it returns "".
func loopbackAddrWarning(cfg *server.Config) string {
	isLocal := func(advertised, listen string) bool {
		advertised = cmp.Or(advertised, listen)
		host, _, _ := net.SplitHostPort(advertised)
		return host == "localhost" || net.ParseIP(host).IsLoopback()
	}
	alone := len(cfg.InitialCluster) < 2 && cfg.InitialClusterState != "existing"
	if alone || isLocal(cfg.AdvertiseRaftAddr, cfg.RaftAddr) || !isLocal(cfg.AdvertiseGRPCAddr, cfg.GRPCAddr) {
		return ""
	}
	return "other members reach this member from their machines, but it tells clients a loopback address. " +
		"Then clients can't follow redirects to it. Set grpc-addr to an address of this machine"
}
