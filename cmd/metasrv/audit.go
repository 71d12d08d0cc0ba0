package main

import (
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/internal/bytesize"
	"github.com/metasrv/metasrv/server"
)

// addAuditFlags adds the flags for the audit log.
func addAuditFlags(flags *pflag.FlagSet, cfg *server.Config) {
	flags.StringVar(&cfg.AuditLog, "audit-log", "",
		"`FILE` file with a line of JSON for each call that changes something or is refused for lack of rights, or \"log\" for the log of this member (default none)")
	flags.Var((*bytesize.Flag)(&cfg.AuditLogMaxSize), "audit-log-max-size", "`SIZE` size at which the file is renamed and a new one begins")
	flags.IntVar(&cfg.AuditLogMaxFiles, "audit-log-max-files", cfg.AuditLogMaxFiles, "`N` renamed files that are kept; 0: all")
}
