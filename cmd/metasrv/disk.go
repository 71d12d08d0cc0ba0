package main

import (
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/internal/bytesize"
	"github.com/metasrv/metasrv/server"
)

// addDiskFlags adds the --min-free-disk flag, which "metasrv server" and "metasrv dev" share.
func addDiskFlags(flags *pflag.FlagSet, cfg *server.Config) {
	flags.Var((*bytesize.Flag)(&cfg.MinFreeDisk), "min-free-disk",
		"`SIZE` free space that the disk of --data-dir needs, such as 256MiB or 0; with less, writes are refused, and reads go on")
}
