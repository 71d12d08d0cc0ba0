package registry

import (
	"fmt"
	"iter"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// programLabel is the node label that tells the programs of one cluster apart.
const programLabel = "program"

// Cohort identifies the datanodes that share one data version.
type Cohort struct {
	// Store is 0 for datanodes that use their own disks.
	Store metasrv.StoreID
	// Program is the value of the label "program", or "".
	Program string
}

// CohortOf returns the cohort of a datanode.
func CohortOf(info *metasrvpb.NodeInfo) Cohort {
	return Cohort{Store: metasrv.StoreID(info.GetSharedStoreId()), Program: info.GetLabels()[programLabel]}
}

// CohortOfRecord returns the cohort that r describes.
func CohortOfRecord(r *storagepb.CohortRecord) Cohort {
	return Cohort{Store: metasrv.StoreID(r.GetSharedStoreId()), Program: r.GetProgram()}
}

// String returns a phrase for messages, such as "the datanodes on local disks".
func (c Cohort) String() string {
	text := "the datanodes"
	if c.Program != "" {
		text += fmt.Sprintf(" of program %q", c.Program)
	}
	if c.Store == 0 {
		return text + " on local disks"
	}
	return fmt.Sprintf("%s on shared store %d", text, c.Store)
}

// Numbers of the fields of CohortRecord that are read without decoding the whole record.
const (
	cohortVersionField    = 3
	cohortRestoredAtField = 5
)

// DataVersion returns the data version of a cohort.
func DataVersion(v state.View, c Cohort) uint32 {
	value, _ := v.Get(cohortKey(c))
	version, _ := state.Field(value, cohortVersionField)
	return max(1, uint32(version))
}

// Cohorts iterates over the records of the cohorts that have a hold, or a version above 1. The
// iteration stops after an error.
func Cohorts(v state.View) iter.Seq2[*storagepb.CohortRecord, error] {
	return func(yield func(*storagepb.CohortRecord, error) bool) {
		for key, value := range v.Ascend(CohortPrefix, cohortKeyRangeEnd) {
			record, err := decodeCohort(key, value)
			if !yield(record, err) || err != nil {
				return
			}
		}
	}
}

// AnyCohort reports whether any cohort has a record. Otherwise all data versions are 1.
func AnyCohort(v state.View) bool {
	for range v.Ascend(CohortPrefix, cohortKeyRangeEnd) {
		return true
	}
	return false
}

// readCohort returns the record of a cohort, or a new one if it has none.
func readCohort(v state.View, c Cohort) (*storagepb.CohortRecord, error) {
	key := cohortKey(c)
	if value, ok := v.Get(key); ok {
		return decodeCohort(key, value)
	}
	return &storagepb.CohortRecord{SharedStoreId: uint64(c.Store), Program: c.Program, DataVersion: 1}, nil
}

func decodeCohort(key string, value []byte) (*storagepb.CohortRecord, error) {
	record := &storagepb.CohortRecord{}
	if err := state.Decode(value, record); err != nil {
		return nil, fmt.Errorf("decode %q: %w", key, err)
	}
	return record, nil
}

// CheckDataVersion returns ErrNodeLacksAbility if a registered datanode doesn't support the data
// version of its cohort.
func CheckDataVersion(v state.View, id metasrv.NodeID) error {
	_, info := state.Field(EncodedNode(v, id), recordInfoField)
	if _, declared := state.Field(info, infoDataVersionsField); len(declared) == 0 && !AnyCohort(v) {
		return nil // spares most clusters the decoding, for each node of a new table
	}
	record, err := readNode(v, id)
	if record == nil {
		return err
	}
	supported := record.GetInfo().GetDataVersions()
	if version := DataVersion(v, CohortOf(record.GetInfo())); !supported.Contains(version) {
		return metasrv.ErrNodeLacksAbility.With("datanode %d at %s gets no replicas, because its program supports only data %s, "+
			"and its cohort uses version %d. See: metactl data-version show", id, record.GetPeer().GetAddr(), supported.Phrase(), version)
	}
	return nil
}

// MayOpenRestoredRegions reports whether a datanode may get existing shared regions although its
// program is too new for its cohort. A restore may have set the cohort's version back, and only a
// datanode that opens a region learns the stored version.
func MayOpenRestoredRegions(v state.View, id metasrv.NodeID) bool {
	record, err := Node(v, id)
	if err != nil {
		return false
	}
	cohort := CohortOf(record.GetInfo())
	value, _ := v.Get(cohortKey(cohort))
	restoredAt, _ := state.Field(value, cohortRestoredAtField)
	return cohort.Store != 0 && restoredAt != state.RestoredAt(v) && record.GetInfo().GetDataVersions().GetLowest() > DataVersion(v, cohort)
}
