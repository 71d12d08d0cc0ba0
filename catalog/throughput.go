package catalog

import (
	"bytes"
	"iter"
	"math"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Options of a table that reserve throughput for it: read and write capacity units per second, for
// the whole table.
const (
	OptionRCUs = "rcu_per_second"
	OptionWCUs = "wcu_per_second"
)

// MaxThroughput is the highest throughput that a table can reserve. So sums never overflow.
const MaxThroughput = math.MaxUint32

// Throughput is what a table or a replica reserves, in capacity units per second.
type Throughput struct{ RCUs, WCUs uint64 }

// ForEach divides the throughput evenly among a number of regions, rounding up.
func (t Throughput) ForEach(regions int) Throughput {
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

// ThroughputOf returns what the options of a table reserve, or ErrInvalidArgument with the name of
// the option. field is the name of the options in the request.
func ThroughputOf(field string, options map[string]string) (Throughput, error) {
	return throughput(field, options, nil)
}

// ThroughputAfter is like ThroughputOf for new options of an existing table. value is the table's
// stored record. An invalid value may stay if the table has it already, and reserves nothing. Older
// releases don't check the options.
func ThroughputAfter(field string, options map[string]string, value []byte) (Throughput, error) {
	return throughput(field, options, optionsIn(value))
}

// throughput returns the throughput that options reserve. It ignores invalid values that are also
// in stored.
func throughput(field string, options, stored map[string]string) (t Throughput, err error) {
	for _, o := range [...]struct {
		name  string
		units *uint64
	}{{OptionRCUs, &t.RCUs}, {OptionWCUs, &t.WCUs}} {
		before, kept := stored[o.name]
		if *o.units, err = unitsOf(field, options, o.name); err != nil && (!kept || options[o.name] != before) {
			return Throughput{}, err
		}
	}
	return t, nil
}

func unitsOf(field string, options map[string]string, name string) (uint64, error) {
	value, reserved := options[name]
	if !reserved {
		return 0, nil
	}
	units, err := strconv.ParseUint(value, 10, 64)
	if err != nil || units > MaxThroughput {
		return 0, metasrv.InvalidArgument(field+"["+name+"]",
			"is %q, but must be a whole number of capacity units per second, from 0 to %d", value, uint64(MaxThroughput))
	}
	return units, nil
}

// throughputMarker is a substring of both option names. Records without it need no decoding.
var throughputMarker = []byte("cu_per_second")

// Reserving returns the tables that reserve throughput.
func Reserving(v state.View) iter.Seq[metasrv.TableID] {
	return func(yield func(metasrv.TableID) bool) {
		for key, value := range v.Ascend(TablePrefix, prefixEnd(TablePrefix)) {
			if id, is := TableOf(key); is && ThroughputIn(value) != (Throughput{}) && !yield(id) {
				return
			}
		}
	}
}

// TableOf returns the id of the table that is stored under a key, and whether there is a table.
func TableOf(key string) (metasrv.TableID, bool) {
	number, is := strings.CutPrefix(key, TablePrefix)
	if !is {
		return 0, false
	}
	id, err := strconv.ParseUint(number, 16, 64)
	return metasrv.TableID(id), err == nil
}

// Field numbers of a TableSchema, and of an entry of its options.
const (
	schemaOptionsField = 4
	optionKeyField     = 1
	optionValueField   = 2
)

// ThroughputIn returns what a table reserves according to its stored record. A table reserves
// nothing after it was dropped.
func ThroughputIn(value []byte) Throughput {
	options := optionsIn(value)
	t, _ := throughput("", options, options) // never fails, because the table has the options
	return t
}

// optionsIn returns the options in a table's stored record. It returns nil if they reserve nothing.
func optionsIn(value []byte) map[string]string {
	// Most tables reserve nothing, and a table may have hundreds of columns.
	if !bytes.Contains(value, throughputMarker) || !holdsName(StateIn(value)) {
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
