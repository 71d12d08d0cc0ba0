package main

import (
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/client/startup"
)

// addStartupFlags adds the flags with which all nodes of one role can share a configuration.
func addStartupFlags(flags *pflag.FlagSet, o *startup.Options) {
	flags.StringVar(&o.Name, "name", "", "name of this node; with --node-id auto, the same name gets the same id (default $"+startup.EnvName+")")
	flags.Var(&o.Labels, "labels", "labels of this node, such as rack=7,disk=ssd, on top of $"+startup.EnvLabels)
	flags.StringVar(&o.ProbeAddr, "probe-addr", "", "address to serve /livez and /readyz on, over plain HTTP (default $"+startup.EnvProbeAddr+")")
}

// applyNodeEnvironment completes the flags from the METASRV_NODE_* variables.
func applyNodeEnvironment(o *startup.Options, advertise *string, zone string) (err error) {
	o.Labels.Add("zone", zone)
	if *o, err = o.WithEnvironment(nil); err != nil {
		return &usageError{err}
	}
	if *advertise, err = startup.AdvertiseAddr(*advertise); err != nil {
		return &usageError{err}
	}
	return nil
}
