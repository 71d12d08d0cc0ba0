package outcomes

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"google.golang.org/protobuf/proto"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// headerBytes is the size of the length and the checksum that precede a record.
const headerBytes = 8

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	errChecksum = errors.New("a record has a wrong checksum")
)

func appendRecord(data []byte, record *datanodepb.OutcomeRecord) []byte {
	body, _ := proto.Marshal(record) // only a string that is not UTF-8 fails, and names of builds are checked
	data = binary.BigEndian.AppendUint32(data, uint32(len(body)))
	data = binary.BigEndian.AppendUint32(data, crc32.Checksum(body, castagnoli))
	return append(data, body...)
}

// decodeRecords calls use for each record, up to a damaged one.
func decodeRecords(data []byte, use func(*datanodepb.OutcomeRecord)) error {
	for len(data) > 0 {
		if len(data) < headerBytes || uint64(binary.BigEndian.Uint32(data)) > uint64(len(data)-headerBytes) {
			return io.ErrUnexpectedEOF
		}
		end := headerBytes + int(binary.BigEndian.Uint32(data))
		body := data[headerBytes:end]
		record := &datanodepb.OutcomeRecord{}
		if len(body) == 0 || crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(data[4:]) {
			return errChecksum
		}
		if err := proto.Unmarshal(body, record); err != nil {
			return err
		}
		use(record)
		data = data[end:]
	}
	return nil
}
