package catalog

import (
	"iter"
	"slices"
	"strconv"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Table options that reserve throughput, in read and write capacity units per second for the whole
// table.
const (
	OptionRCUs = "rcu_per_second"
	OptionWCUs = "wcu_per_second"
)

// LimitsMinVersion is the cluster version from which every member can divide the limits of tables.
const LimitsMinVersion = 5

// Option is a table option that metasrv interprets. Other options are stored without a check.
type Option struct {
	Name        string
	Meaning     string                         // as docs/tables.md states it
	Since       uint32                         // the cluster version that the option needs, or 0
	Visible     bool                           // the audit log and events show the value
	check       func(field, text string) error // nil for ttl, which applyTTLOption checks
	inAppliers  bool                           // appliers check the option, so its check never changes
	reservation string                         // for a limit: the option that must not exceed it
}

// knownOptions is in the order of errors and audit records.
var knownOptions = []Option{
	{Name: schema.OptionTTL, Meaning: "deletes older rows", Since: ChangeTableMinVersion, Visible: true, inAppliers: true},
	{Name: schema.OptionMaxRCUs, Meaning: "limits reads", Since: LimitsMinVersion, Visible: true, check: checkLimit, reservation: OptionRCUs},
	{Name: schema.OptionMaxWCUs, Meaning: "limits writes", Since: LimitsMinVersion, Visible: true, check: checkLimit, reservation: OptionWCUs},
	{Name: OptionRCUs, Meaning: "reserves read capacity", Visible: true, check: checkReservation, inAppliers: true},
	{Name: OptionWCUs, Meaning: "reserves write capacity", Visible: true, check: checkReservation, inAppliers: true},
}

// KnownOptions yields the options that metasrv interprets.
func KnownOptions() iter.Seq[Option] { return slices.Values(knownOptions) }

// FindOption returns the known option with the name, or the zero Option.
func FindOption(name string) Option {
	if i := slices.IndexFunc(knownOptions, func(o Option) bool { return o.Name == name }); i >= 0 {
		return knownOptions[i]
	}
	return Option{}
}

func checkLimit(field, text string) error {
	if unitsOrZero(text) == 0 {
		return metasrv.InvalidArgument(field, "is %.40q, but must be a whole number of capacity units per second, from 1 to %d. "+
			"For no limit, remove the option", text, uint64(MaxThroughput))
	}
	return nil
}

func checkReservation(field, text string) error {
	if units, err := strconv.ParseUint(text, 10, 64); err != nil || units > MaxThroughput {
		return metasrv.InvalidArgument(field, "is %q, but must be a whole number of capacity units per second, from 0 to %d", text, uint64(MaxThroughput))
	}
	return nil
}

// CheckOptions returns ErrInvalidArgument or ErrClusterVersion if a table can't get the options
// that appliers don't check. It returns ErrNotReady if the cluster version is about to rise. value
// is the table's current encoded record, or nil. Unchanged options pass, because releases store
// them without a check. For the same reason, appliers must not call CheckOptions.
func CheckOptions(v state.View, options map[string]string, value []byte) error {
	tooNew, err := checkOptions(v, options, decodeOptions(value))
	isTooOld := func(m *storagepb.MemberRecord) bool { return machine.CommandVersion(m) < tooNew.Since }
	if tooNew.Since == 0 || slices.ContainsFunc(machine.Members(v), isTooOld) {
		return err
	}
	subject := tooNew.Name + " needs"
	if schema.IsLimit(tooNew.Name) {
		subject = "limits need"
	}
	return metasrv.ErrNotReady.With("%s cluster version %d. The cluster has version %d, and will rise to the needed version",
		subject, tooNew.Since, v.ClusterVersion())
}

// checkOptions returns the first error. With ErrClusterVersion, it also returns the option.
func checkOptions(v state.View, options, stored map[string]string) (tooNew Option, err error) {
	for _, o := range knownOptions {
		text, isSet := options[o.Name]
		before, wasSet := stored[o.Name]
		limit, reserved := unitsOrZero(text), unitsOrZero(options[o.reservation])
		staysValid := wasSet && text == before && (limit == 0 || reserved <= max(limit, unitsOrZero(stored[o.reservation])))
		if !isSet || o.inAppliers || staysValid {
			continue
		}
		field := "schema.options[" + o.Name + "]"
		switch err := o.check(field, text); {
		case err != nil:
			return Option{}, err
		case limit < reserved:
			return Option{}, metasrv.InvalidArgument(field, "is %d, but must not be below the %d that %s reserves", limit, reserved, o.reservation)
		case v.ClusterVersion() < o.Since:
			return o, metasrv.ErrClusterVersion.With("%s needs cluster version %d: upgrade all members first", o.Name, o.Since)
		}
	}
	return Option{}, nil
}
