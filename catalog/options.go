package catalog

import (
	"bytes"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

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

// MaxThroughput is the highest throughput that a table can reserve. The limit keeps sums of
// reservations from overflowing.
const MaxThroughput = math.MaxUint32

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
	needed, err := checkOptions(v, options, decodeOptions(value))
	isTooOld := func(m *storagepb.MemberRecord) bool { return machine.CommandVersion(m) < needed }
	if needed == 0 || slices.ContainsFunc(machine.Members(v), isTooOld) {
		return err
	}
	return metasrv.ErrNotReady.With("limits need cluster version %d. The cluster has version %d, and will rise to the needed version",
		needed, v.ClusterVersion())
}

// checkOptions returns the first error. needed is 0, unless the error is ErrClusterVersion.
func checkOptions(v state.View, options, stored map[string]string) (needed uint32, err error) {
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
			return 0, err
		case limit < reserved:
			return 0, metasrv.InvalidArgument(field, "is %d, but must not be below the %d that %s reserves", limit, reserved, o.reservation)
		case v.ClusterVersion() < o.Since:
			return o.Since, metasrv.ErrClusterVersion.With("%s needs cluster version %d: upgrade all members first", o.Name, o.Since)
		}
	}
	return 0, nil
}

// Throughput is the read and write rate reserved for a table or replica, in capacity units per
// second.
type Throughput struct{ RCUs, WCUs uint64 }

// PerRegion returns one region's share when t is split evenly among the given number of regions,
// rounded up.
func (t Throughput) PerRegion(regions int) Throughput {
	n := uint64(max(1, regions))
	return Throughput{RCUs: (t.RCUs + n - 1) / n, WCUs: (t.WCUs + n - 1) / n}
}

// Plus returns the sum of two throughputs.
func (t Throughput) Plus(more Throughput) Throughput {
	return Throughput{RCUs: t.RCUs + more.RCUs, WCUs: t.WCUs + more.WCUs}
}

// Minus returns the difference of two throughputs.
func (t Throughput) Minus(less Throughput) Throughput {
	return Throughput{RCUs: t.RCUs - less.RCUs, WCUs: t.WCUs - less.WCUs}
}

// ThroughputOf parses the reserved throughput from table options. It returns ErrInvalidArgument for
// an invalid value. field is the request field to name in that error.
func ThroughputOf(field string, options map[string]string) (Throughput, error) {
	return parseThroughput(field, options, nil)
}

// ThroughputForAlter is like ThroughputOf, but for altering a table. value is the table's current
// encoded record. Older releases stored options without validation, so an invalid option is read as
// 0 if the alteration leaves it unchanged.
func ThroughputForAlter(field string, options map[string]string, value []byte) (Throughput, error) {
	return parseThroughput(field, options, decodeOptions(value))
}

// parseThroughput parses the throughput options. An invalid value is an error, unless stored (the
// table's current options) already has the same value.
func parseThroughput(field string, options, stored map[string]string) (Throughput, error) {
	for _, name := range [...]string{OptionRCUs, OptionWCUs} {
		text, isSet := options[name]
		if before, wasSet := stored[name]; isSet && (!wasSet || text != before) {
			if err := FindOption(name).check(field+"["+name+"]", text); err != nil {
				return Throughput{}, err
			}
		}
	}
	return Throughput{RCUs: unitsOrZero(options[OptionRCUs]), WCUs: unitsOrZero(options[OptionWCUs])}, nil
}

func unitsOrZero(text string) uint64 {
	if text == "" { // avoids the allocation of an error for each table
		return 0
	}
	units, err := strconv.ParseUint(text, 10, 64)
	if err != nil || units > MaxThroughput {
		return 0
	}
	return units
}

// TablesWithReservations yields the ids of the tables that reserve throughput.
func TablesWithReservations(v state.View) iter.Seq[metasrv.TableID] {
	return func(yield func(metasrv.TableID) bool) {
		for key, value := range v.Ascend(TablePrefix, prefixEnd(TablePrefix)) {
			if id, is := TableOf(key); is && ThroughputIn(value) != (Throughput{}) && !yield(id) {
				return
			}
		}
	}
}

// TableOf parses the table id from key. It returns false if key is not the key of a table record.
func TableOf(key string) (metasrv.TableID, bool) {
	number, is := strings.CutPrefix(key, TablePrefix)
	if !is {
		return 0, false
	}
	id, err := strconv.ParseUint(number, 16, 64)
	return metasrv.TableID(id), err == nil
}

// Protobuf field numbers of TableSchema.options and of its map entries.
const (
	schemaOptionsField = 4
	optionKeyField     = 1
	optionValueField   = 2
)

// ThroughputIn returns the throughput reserved by the encoded table record in value. It returns
// zero for an aborted or dropped table.
func ThroughputIn(value []byte) Throughput { return unitsIn(value, OptionRCUs, OptionWCUs) }

// LimitsIn returns the limits in an encoded table record. 0 means no limit. An aborted or dropped
// table has no limits, and an invalid option sets none.
func LimitsIn(value []byte) Throughput {
	return unitsIn(value, schema.OptionMaxRCUs, schema.OptionMaxWCUs)
}

func unitsIn(value []byte, reads, writes string) Throughput {
	if !bytes.Contains(value, []byte("cu_per_second")) { // fast path: most tables have no such option
		return Throughput{}
	}
	options := decodeOptions(value)
	return Throughput{RCUs: unitsOrZero(options[reads]), WCUs: unitsOrZero(options[writes])}
}

// decodeOptions returns the options in an encoded table record, or nil if it is aborted or dropped.
func decodeOptions(value []byte) map[string]string {
	if !keepsNameReserved(StateIn(value)) {
		return nil
	}
	options := map[string]string{}
	_, schema := state.Field(value, recordSchemaField)
	_ = state.EachField(schema, func(number protowire.Number, _ uint64, option []byte) error {
		if number == schemaOptionsField {
			_, key := state.Field(option, optionKeyField)
			_, text := state.Field(option, optionValueField)
			options[string(key)] = string(text)
		}
		return nil
	})
	return options
}
