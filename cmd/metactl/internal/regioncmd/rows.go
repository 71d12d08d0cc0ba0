package regioncmd

import (
	"bytes"
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// regionRow holds the cells of one line of "region list".
type regionRow [9]string

// regionPage is a page of "region list" with rows in place of Regions.
type regionPage struct {
	*metasrvpb.ListRegionsResponse
	rows []regionRow
}

// regionTable returns the table of "region list".
func regionTable(c *client.Client, req *metasrvpb.ListRegionsRequest) output.PagedList[regionPage] {
	codec := newRegionRowCodec()
	return output.PagedList[regionPage]{
		Fetch: func(ctx context.Context, token string) (regionPage, error) {
			req.PageToken, req.Limit = token, ctl.PageLimit(token)
			resp, err := c.Cluster().ListRegions(ctx, req, grpc.ForceCodecV2(codec))
			return regionPage{resp, codec.rows}, err
		},
		Columns: func(regionPage) []string {
			return []string{"REGION", "TABLE", "STATE", "LEADER", "FOLLOWERS", "LEADER EPOCH", "CONF VERSION", "ROWS", "SIZE"}
		},
		Rows: func(g *output.Grid, page regionPage) {
			for i := range page.rows {
				g.Row(page.rows[i][:]...)
			}
		},
	}
}

// newRegionRow returns the row of r, which belongs to the table with the given full name.
func newRegionRow(r *metasrvpb.RegionInfo, table string) regionRow {
	leader, followers := describe.LeaderAndFollowers(r)
	rows, size := output.EmptyCell, output.EmptyCell
	if stat := leader.GetStat(); stat != nil {
		rows, size = output.Number(stat.ApproximateRows), output.Size(stat.ApproximateSize)
	}
	return regionRow{
		metasrv.RegionID(r.RegionId).String(), table, regionState(r), describe.Replica(leader), followers,
		output.Number(r.LeaderEpoch), output.Number(r.ConfVersion), rows, size,
	}
}

// regionRowCodec turns the regions of a ListRegionsResponse into rows. It decodes only the fields
// that newRegionRow reads, into reused messages, because allocating all messages takes as long as
// the member needs for the list.
type regionRowCodec struct {
	encoding.CodecV2
	// rows holds the regions of the last response.
	rows []regionRow

	region   metasrvpb.RegionInfo
	replicas []*reusedReplica
	// peers caches the nodes by their encoding. table caches the text of encodedTable.
	peers        map[string]*metasrvpb.Peer
	encodedTable []byte
	table        string
}

// reusedReplica is a Replica with storage for its Stat.
type reusedReplica struct {
	metasrvpb.Replica
	stat metasrvpb.RegionStat
}

func newRegionRowCodec() *regionRowCodec {
	return &regionRowCodec{CodecV2: encoding.GetCodecV2(protocodec.Name), peers: map[string]*metasrvpb.Peer{}, table: describe.TableName(nil)}
}

// Unmarshal decodes the regions into c.rows, and all other fields into response.
func (c *regionRowCodec) Unmarshal(data mem.BufferSlice, response any) error {
	const regionsField = 2
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free()
	c.rows = make([]regionRow, 0, len(c.rows))
	var others []byte
	f := fieldScanner{rest: buf.ReadOnlyData()}
	for f.next() {
		if f.number == regionsField {
			f.err = c.addRow(f.bytes)
		} else {
			others = append(others, f.whole...)
		}
	}
	if f.err != nil {
		return f.err
	}
	return c.CodecV2.Unmarshal(mem.BufferSlice{mem.SliceBuffer(others)}, response)
}

func (c *regionRowCodec) addRow(encoded []byte) error {
	r := &c.region
	*r = metasrvpb.RegionInfo{Replicas: r.Replicas[:0]}
	var table []byte
	f := fieldScanner{rest: encoded}
	for f.next() {
		switch f.number {
		case 1:
			r.RegionId = f.varint
		case 2:
			table = f.bytes
		case 3:
			r.TableState = metasrvpb.TableState(f.varint)
		case 5:
			r.LeaderEpoch = f.varint
		case 6:
			r.ConfVersion = f.varint
		case 7:
			f.err = c.addReplica(f.bytes)
		case 20:
			r.Demoting = f.varint != 0
		}
	}
	if !bytes.Equal(table, c.encodedTable) {
		name := &metasrvpb.TableName{}
		if err := proto.Unmarshal(table, name); err != nil {
			return err
		}
		c.encodedTable, c.table = append(c.encodedTable[:0], table...), describe.TableName(name)
	}
	c.rows = append(c.rows, newRegionRow(r, c.table))
	return f.err
}

func (c *regionRowCodec) addReplica(encoded []byte) error {
	if len(c.replicas) == len(c.region.Replicas) {
		c.replicas = append(c.replicas, &reusedReplica{})
	}
	r := c.replicas[len(c.region.Replicas)]
	*r = reusedReplica{}
	c.region.Replicas = append(c.region.Replicas, &r.Replica)
	f := fieldScanner{rest: encoded}
	for f.next() {
		switch f.number {
		case 2:
			r.Peer, f.err = c.decodePeer(f.bytes)
		case 3:
			r.Role = metasrvpb.ReplicaRole(f.varint)
		case 4:
			r.InSync = f.varint != 0
		case 5:
			r.Stat, f.err = &r.stat, decodeSizeAndRows(f.bytes, &r.stat)
		case 20:
			r.Lost = f.varint != 0
		}
	}
	return f.err
}

func (c *regionRowCodec) decodePeer(encoded []byte) (*metasrvpb.Peer, error) {
	peer := c.peers[string(encoded)]
	if peer == nil {
		peer = &metasrvpb.Peer{}
		if err := proto.Unmarshal(encoded, peer); err != nil {
			return nil, err
		}
		c.peers[string(encoded)] = peer
	}
	return peer, nil
}

func decodeSizeAndRows(encoded []byte, stat *metasrvpb.RegionStat) error {
	f := fieldScanner{rest: encoded}
	for f.next() {
		switch f.number {
		case 5:
			stat.ApproximateSize = f.varint
		case 6:
			stat.ApproximateRows = f.varint
		}
	}
	return f.err
}

// fieldScanner iterates over the fields of an encoded message. It stops once err is set.
type fieldScanner struct {
	rest []byte
	err  error
	// The current field has its value in varint or bytes, and its encoding with the tag in whole.
	number       protowire.Number
	varint       uint64
	bytes, whole []byte
}

func (f *fieldScanner) next() bool {
	if len(f.rest) == 0 || f.err != nil {
		return false
	}
	number, kind, tagSize := protowire.ConsumeTag(f.rest)
	f.number, f.varint, f.bytes = number, 0, nil
	size := tagSize
	switch {
	case tagSize < 0:
	case kind == protowire.VarintType:
		f.varint, size = protowire.ConsumeVarint(f.rest[tagSize:])
	case kind == protowire.BytesType:
		f.bytes, size = protowire.ConsumeBytes(f.rest[tagSize:])
	default:
		size = protowire.ConsumeFieldValue(number, kind, f.rest[tagSize:])
	}
	if size < 0 {
		f.err = protowire.ParseError(size)
		return false
	}
	f.whole, f.rest = f.rest[:tagSize+size], f.rest[tagSize+size:]
	return true
}
