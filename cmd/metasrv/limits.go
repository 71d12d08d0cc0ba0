package main

import (
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/internal/bytesize"
	"github.com/metasrv/metasrv/server"
)

// addLimitFlags adds the flags for per-client and global resource limits. Their names follow etcd,
// Kubernetes and common databases.
func addLimitFlags(flags *pflag.FlagSet, l *server.Limits) {
	flags.IntVar(&l.Connections, "max-connections", l.Connections, "`N` connections of all clients; 0: no limit")
	flags.IntVar(&l.ConnectionsPerClient, "max-connections-per-client", l.ConnectionsPerClient, "`N` connections from one IP address; 0: no limit")
	flags.Uint32Var(&l.ConcurrentStreams, "max-concurrent-streams", l.ConcurrentStreams,
		"`N` requests and streams at a time on one connection; 0: no limit")
	flags.IntVar(&l.RequestsInflight, "max-requests-inflight", l.RequestsInflight, "`N` requests at a time, of all clients; 0: no limit")
	flags.Var((*bytesize.Flag)(&l.RequestMemory), "max-request-memory",
		"`SIZE` size of all requests above 4 KiB that are received and handled at a time, at least 16MiB; 0: no limit")
	flags.IntVar(&l.Streams, "max-streams", l.Streams, "`N` watches and other streams at a time, of all clients; 0: no limit")
	flags.IntVar(&l.StreamsPerCaller, "max-streams-per-caller", l.StreamsPerCaller,
		"`N` watches and other streams at a time, of one caller: see --max-request-rate; 0: five sixths of --max-streams")
	flags.IntVar(&l.RequestRate, "max-request-rate", l.RequestRate,
		"`N` requests a second of one caller: the owner of a token or a certificate, or without --auth an IP address; 0: no limit")
}
