package catalog

import (
	"bytes"
	"iter"
	"math"
	"strconv"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/raftfsm/state"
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
