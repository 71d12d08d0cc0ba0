package main

import (
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/server"
)

// addBackupFlags adds the flags for scheduled backups. The names "interval" and "retain" follow
// Consul and Vault.
func addBackupFlags(flags *pflag.FlagSet, b *server.Backups) {
	flags.StringVar(&b.To, "backup-to", "",
		"`LOCATION` where the metasrv leader saves backups: an existing folder, best a network drive that all members share, or "+
			"s3://BUCKET/PREFIX, with credentials in AWS_* variables (default none)")
	flags.DurationVar(&b.Interval, "backup-interval", b.Interval, "`DURATION` time between two backups")
	flags.IntVar(&b.Retain, "backup-retain", b.Retain, "`N` backups that are kept; older ones are removed after a good one was saved")
	addInstanceRoleFlag(flags, b)
}

func addInstanceRoleFlag(flags *pflag.FlagSet, b *server.Backups) {
	flags.BoolVar(&b.InstanceRole, "backup-instance-role", false,
		"without other credentials for s3://, ask the cloud's metadata service for the instance's role")
}
