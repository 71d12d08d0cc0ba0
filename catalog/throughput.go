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

// Table options that reserve throughput, in read and write capacity units per second for the whole
// table.
const (
	OptionRCUs = "rcu_per_second"
	OptionWCUs = "wcu_per_second"
)

// MaxThroughput is the highest throughput that a table can reserve. The limit keeps sums of
// reservations from overflowing.
const MaxThroughput = math.MaxUint32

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
func parseThroughput(field string, options, stored map[string]string) (t Throughput, err error) {
	for _, o := range [...]struct {
		name  string
		units *uint64
	}{{OptionRCUs, &t.RCUs}, {OptionWCUs, &t.WCUs}} {
		before, kept := stored[o.name]
		if *o.units, err = parseCapacityUnits(field, options, o.name); err != nil && (!kept || options[o.name] != before) {
			return Throughput{}, err
		}
	}
	return t, nil
}

func parseCapacityUnits(field string, options map[string]string, name string) (uint64, error) {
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

// throughputMarker is a substring of the options that reserve or limit throughput. A record that
// doesn't contain it need not be decoded.
var throughputMarker = []byte("cu_per_second")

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
func ThroughputIn(value []byte) Throughput {
	options := decodeOptions(value)
	t, _ := parseThroughput("", options, options) // can't fail: stored values are exempt
	return t
}

// decodeOptions decodes the options from the encoded table record in value. It may return nil if
// the table neither reserves nor limits throughput.
func decodeOptions(value []byte) map[string]string {
	// Fast path: skip decoding, because most tables reserve nothing and may have hundreds of
	// columns.
	if !bytes.Contains(value, throughputMarker) || !keepsNameReserved(StateIn(value)) {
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
