package respond

import (
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	regionStatsField   = 6  // of HeartbeatRequest
	replicaStatesField = 27 // of RegionStat
	schemaErrorField   = 31
)

// decodeHeartbeat is like proto.Unmarshal, but skips the table names, attrs, damage and unknown
// fields in region_stats. metasrv reads none of them, and they cause most of the allocations.
func decodeHeartbeat(b []byte, req *metasrvpb.HeartbeatRequest) error {
	var others []byte
	count := 0
	for rest := b; len(rest) > 0; {
		field, kind, n := protowire.ConsumeField(rest)
		switch {
		case n < 0:
			return protowire.ParseError(n)
		case field == regionStatsField && kind == protowire.BytesType:
			count++
		default:
			others = append(others, rest[:n]...)
		}
		rest = rest[n:]
	}
	if err := proto.Unmarshal(others, req); err != nil {
		return err
	}
	stats := make([]metasrvpb.RegionStat, count)
	req.RegionStats = make([]*metasrvpb.RegionStat, 0, count)
	for len(req.RegionStats) < count {
		field, kind, n := protowire.ConsumeTag(b)
		if b = b[n:]; field != regionStatsField || kind != protowire.BytesType {
			b = b[protowire.ConsumeFieldValue(field, kind, b):]
			continue
		}
		encoded, n := protowire.ConsumeBytes(b)
		stat := &stats[len(req.RegionStats)]
		if err := decodeRegionStat(encoded, stat); err != nil {
			return err
		}
		b, req.RegionStats = b[n:], append(req.RegionStats, stat)
	}
	return nil
}

func decodeRegionStat(b []byte, s *metasrvpb.RegionStat) error {
	var v [31]uint64 // the varint fields, by number
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return protowire.ParseError(n)
		}
		switch b = b[n:]; {
		case kind == protowire.VarintType && int(field) < len(v):
			v[field], n = protowire.ConsumeVarint(b)
		case kind == protowire.BytesType && field == replicaStatesField:
			var encoded []byte
			encoded, n = protowire.ConsumeBytes(b)
			state := &metasrvpb.ReplicaState{}
			if err := proto.Unmarshal(encoded, state); err != nil {
				return err
			}
			s.ReplicaStates = append(s.ReplicaStates, state)
		case kind == protowire.BytesType && field == schemaErrorField:
			s.SchemaError, n = protowire.ConsumeString(b)
			s.SchemaError = strings.ToValidUTF8(s.SchemaError, "?")
		default:
			n = protowire.ConsumeFieldValue(field, kind, b)
		}
		if n < 0 {
			return protowire.ParseError(n)
		}
		b = b[n:]
	}
	s.RegionId, s.Rcus, s.Wcus, s.ApproximateSize, s.ApproximateRows = v[1], v[3], v[4], v[5], v[6]
	s.ReplicaId, s.Role, s.LeaderEpoch, s.ConfVersion = v[20], metasrvpb.ReplicaRole(v[21]), v[22], v[23]
	s.LogEpoch, s.LogSequence, s.Demoted, s.Ccus, s.Queries = v[24], v[25], v[26] != 0, v[28], uint32(v[29])
	s.SchemaVersion = v[30]
	return nil
}
