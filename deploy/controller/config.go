package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/metasrv/metasrv/client"
)

// config has the flags.
type config struct {
	namespace, name, revision string
	endpoints                 []string
	interval                  time.Duration
	httpAddr, restoreKey      string
	// zoneSelector selects the pods that get the zone of their machine.
	zoneSelector string

	members, datanodes         int
	hasDatanodes               bool
	minDatanodes, maxDatanodes int

	clientSecret, caSecret string
	issueSecrets           []string

	// A nil setting is left alone.
	stateQuota, minInSync, dropRetentionMs *uint64
}

func (c config) followsAdvice() bool { return c.maxDatanodes > 0 }

func parseFlags(args []string, output io.Writer) (config, error) {
	var c config
	f := flag.NewFlagSet(program, flag.ContinueOnError)
	f.SetOutput(output)
	f.Usage = func() {
		fmt.Fprintf(output, "Usage: %s FLAG... | version | await-zone LABELS-FILE\n", program)
		f.PrintDefaults()
	}
	f.StringVar(&c.namespace, "namespace", "", "the namespace of the release")
	f.StringVar(&c.name, "name", "", "the name of the members' StatefulSet, and the prefix of the other objects")
	f.StringVar(&c.revision, "revision", "", "act only on StatefulSets with this value in the annotation "+revisionKey)
	f.Func("endpoints", "the gRPC `addresses` of metasrv, separated by commas", listFlag(&c.endpoints))
	f.DurationVar(&c.interval, "interval", 2*time.Second, "the pause between two rounds")
	f.StringVar(&c.httpAddr, "http-addr", ":8080", "the address of /livez, /readyz and /metrics")
	f.StringVar(&c.zoneSelector, "copy-zones", "", "copy the zone label of their machines to the pods of this `selector`")
	f.StringVar(&c.restoreKey, "restore-key", "", "the key to add to the status ConfigMap once the cluster has a leader")
	f.IntVar(&c.members, "members", 0, "the number of members")
	f.IntVar(&c.datanodes, "datanodes", 0, "the number of datanodes, or the first number with --max-datanodes (default: no such StatefulSet)")
	f.IntVar(&c.minDatanodes, "min-datanodes", 0, "follow the capacity advice down to this number")
	f.IntVar(&c.maxDatanodes, "max-datanodes", 0, "follow the capacity advice up to this number")
	f.StringVar(&c.clientSecret, "client-secret", "", "the Secret with the controller's certificate; turns TLS on")
	f.StringVar(&c.caSecret, "ca-secret", "", "the Secret of the CA, which is created if the Secret is empty")
	f.Func("issue-secrets", "the `Secrets` to fill with certificates of the CA, separated by commas", listFlag(&c.issueSecrets))
	f.Func("state-quota", "the cluster setting: a `size` such as 512MiB, or none", settingFlag(&c.stateQuota, humanize.ParseBytes))
	f.Func("min-in-sync-replicas", "the cluster setting: a `number`", settingFlag(&c.minInSync, parseCount))
	f.Func("drop-retention", "the cluster setting: a `duration` such as 12h, or none", settingFlag(&c.dropRetentionMs, parseMillis))
	if err := f.Parse(args); err != nil {
		return c, err
	}
	if f.NArg() > 0 {
		return c, fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	f.Visit(func(given *flag.Flag) { c.hasDatanodes = c.hasDatanodes || given.Name == "datanodes" })
	return c, c.validate()
}

func (c config) validate() error {
	switch {
	case c.namespace == "" || c.name == "" || c.revision == "" || len(c.endpoints) == 0:
		return errors.New("--namespace, --name, --revision and --endpoints are required")
	case c.members%2 != 1:
		return fmt.Errorf("--members is %d, but must be an odd number such as 1, 3 or 5", c.members)
	case c.datanodes < 0:
		return errors.New("--datanodes must not be negative")
	case (c.minDatanodes != 0 || c.maxDatanodes != 0) && (c.datanodes < 1 || c.minDatanodes < 1 || c.maxDatanodes < c.minDatanodes):
		return errors.New("to follow the advice, --datanodes and --min-datanodes must be at least 1, and --max-datanodes at least --min-datanodes")
	case c.interval <= 0:
		return errors.New("--interval must be positive")
	case (c.caSecret == "") != (len(c.issueSecrets) == 0):
		return errors.New("--ca-secret and --issue-secrets are needed together")
	case c.minInSync != nil && *c.minInSync == 0:
		return errors.New("--min-in-sync-replicas must be at least 1")
	}
	return client.Config{Endpoints: c.endpoints}.Validate()
}

func splitList(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

func listFlag(list *[]string) func(string) error {
	return func(text string) error {
		*list = splitList(text)
		return nil
	}
}

func settingFlag(setting **uint64, parse func(string) (uint64, error)) func(string) error {
	return func(text string) error {
		if text == "none" || text == "off" {
			text = "0"
		}
		value, err := parse(text)
		*setting = &value
		return err
	}
}

func parseCount(text string) (uint64, error) { return strconv.ParseUint(text, 10, 32) }

func parseMillis(text string) (uint64, error) {
	d, err := time.ParseDuration(text)
	if d < 0 {
		return 0, errors.New("it must not be negative")
	}
	return uint64(d.Milliseconds()), err
}
