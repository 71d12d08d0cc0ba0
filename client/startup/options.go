// Package startup lets all datanodes, or all frontends, share one configuration. It reads a node's
// settings from flags and the environment, asks metasrv for its id, and serves its probes.
//
// Package client/datanode does all this by itself. Other programs call [Options.WithEnvironment],
// [Options.ListenProbe], [Options.RequestID] and [Probe.AwaitCatchUp], in this order.
package startup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/metasrv/metasrv"
)

// These environment variables supply what flags and the program leave open. An empty variable
// counts as unset.
const (
	EnvEndpoints     = "METASRV_ENDPOINTS"
	EnvName          = "METASRV_NODE_NAME"
	EnvLabels        = "METASRV_NODE_LABELS"
	EnvAdvertiseAddr = "METASRV_NODE_ADVERTISE_ADDR"
	EnvProbeAddr     = "METASRV_NODE_PROBE_ADDR"
)

// AutoIDLabel is "true" for a datanode with a name and an automatic id. A platform may remove such
// a node, because it gets another id on an empty folder.
const AutoIDLabel = metasrv.AutoIDLabel

// Options has the optional settings of a node.
type Options struct {
	// AutoID lets metasrv choose the id of a node that has none.
	AutoID bool
	// Name is registered as the label "name". The same name gets the same id from metasrv.
	Name   string
	Labels Labels
	// ProbeAddr is a host:port that serves /livez and /readyz over plain HTTP.
	ProbeAddr string
}

// WithEnvironment returns o completed from the environment. Its Labels are all labels to register:
// those of the environment, then base, o.Labels and the name. A later value wins.
func (o Options) WithEnvironment(base map[string]string) (Options, error) {
	labels := Labels{}
	if err := labels.Set(os.Getenv(EnvLabels)); err != nil {
		return o, metasrv.InvalidArgument(EnvLabels, "%v", err)
	}
	labels.Add(metasrv.NodeNameLabel, os.Getenv(EnvName))
	maps.Copy(labels, base)
	maps.Copy(labels, o.Labels)
	labels.Add(metasrv.NodeNameLabel, o.Name)
	o.Labels, o.Name = labels, labels[metasrv.NodeNameLabel]
	if !utf8.ValidString(o.Name) || o.AutoID && len(o.Name) > metasrv.MaxNodeNameBytes {
		return o, metasrv.InvalidArgument("name", "must be UTF-8 of at most %d bytes", metasrv.MaxNodeNameBytes)
	}
	o.ProbeAddr = cmp.Or(o.ProbeAddr, os.Getenv(EnvProbeAddr))
	return o, nil
}

// Unattended reports whether the node has an automatic id or probes, so that a platform probably
// runs it. Such a node should wait for its own cluster, because an exit would start a crash loop.
func (o Options) Unattended() bool { return o.AutoID || o.ProbeAddr != "" }

// Endpoints returns the members in METASRV_ENDPOINTS, or else fallback.
//
// The variable counts only with AutoID or a METASRV_NODE_* variable. It may be set for metactl, and
// a node that is meant for a local cluster must not join that other one.
func (o Options) Endpoints(fallback ...string) []string {
	if !o.AutoID && cmp.Or(os.Getenv(EnvName), os.Getenv(EnvLabels), os.Getenv(EnvAdvertiseAddr), os.Getenv(EnvProbeAddr)) == "" {
		return fallback
	}
	if list := strings.Fields(strings.ReplaceAll(os.Getenv(EnvEndpoints), ",", " ")); len(list) > 0 {
		return list
	}
	return fallback
}

// AdvertiseAddr returns addr if it names a host. Otherwise, as for "" or 0.0.0.0:4001, it prefers
// METASRV_NODE_ADVERTISE_ADDR. It removes needless brackets, so "[IP]:4001" suits IPv4 and IPv6.
func AdvertiseAddr(addr string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if env := os.Getenv(EnvAdvertiseAddr); env != "" && (addr == "" || err == nil && isWildcard(host)) {
		host, port, err = net.SplitHostPort(env)
		if number, badPort := strconv.ParseUint(port, 10, 16); err != nil || badPort != nil || number == 0 || isWildcard(host) {
			return "", metasrv.InvalidArgument(EnvAdvertiseAddr,
				"is %q, but must be the host:port that other nodes dial, such as 10.0.0.1:4001 or [fd00::1]:4001", env)
		}
	}
	if err == nil {
		addr = net.JoinHostPort(host, port)
	}
	return addr, nil
}

func isWildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// Labels are the labels of a node. *Labels is a flag value for the packages flag and pflag.
type Labels map[string]string

// Add sets a label, unless value is empty.
func (l *Labels) Add(key, value string) {
	if value == "" {
		return
	}
	if *l == nil {
		*l = Labels{}
	}
	(*l)[key] = value
}

// Set adds the labels in a text such as "zone=a,rack=7".
func (l *Labels) Set(text string) error {
	for pair := range strings.SplitSeq(text, ",") {
		if pair = strings.TrimSpace(pair); pair == "" {
			continue
		}
		key, value, ok := strings.Cut(pair, "=")
		if !ok || key == "" || !utf8.ValidString(pair) {
			return fmt.Errorf("%q is not KEY=VALUE", pair)
		}
		l.Add(strings.TrimSpace(key), strings.TrimSpace(value))
	}
	return nil
}

func (l *Labels) String() string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(*l)) {
		pairs = append(pairs, key+"="+(*l)[key])
	}
	return strings.Join(pairs, ",")
}

// Type implements pflag.Value.
func (*Labels) Type() string { return "labels" }

// IDFlag is a flag value for the packages flag and pflag. It takes a number, or "auto".
type IDFlag struct {
	ID   *metasrv.NodeID
	Auto *bool
	// OnSet, if not nil, is called at the end of Set.
	OnSet func()
}

// Set sets ID and Auto. ID is 0 after "auto".
func (f IDFlag) Set(text string) error {
	id, err := strconv.ParseUint(text, 0, 64)
	if err != nil && text != "auto" {
		return errors.New(`must be a number or "auto"`)
	}
	*f.ID, *f.Auto = metasrv.NodeID(id), text == "auto"
	if f.OnSet != nil {
		f.OnSet()
	}
	return nil
}

func (f IDFlag) String() string {
	switch {
	case f.ID == nil:
		return "0"
	case *f.Auto:
		return "auto"
	}
	return f.ID.String()
}

// Type implements pflag.Value.
func (IDFlag) Type() string { return "id" }
